# Routes HTTP requests at the ingress node to the replicas of hello.yaml, on whichever device they run.
#
#   docker compose exec -T coordinator cloudlessctl apply -f - < deployments/docker/hello-ingress.yaml
#   curl http://127.0.0.1:8880
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: hello}
spec:
  workload: hello
  ports: [{port: 80, targetPort: http}]
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: hello}
spec:
  rules:
    - {service: hello}  # without a host: every name that no other ingress has
