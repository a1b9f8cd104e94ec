# A stable name and address: web.default.svc.cloudless routes to every ready replica of the workloads with app=web.
apiVersion: cloudless.dev/v1
kind: Service
metadata:
  name: web
spec:
  selector:
    app: web
  ports:
    - name: http
      port: 80
      targetPort: http # the name of a container's port, or a number
