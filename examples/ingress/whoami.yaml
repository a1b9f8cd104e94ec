# A web application with a name, a certificate and a protected path. It needs an ingress node; the demo fabric has one.
#
#   htpasswd -nB admin | cloudlessctl secret create generic whoami-admin --from-file auth=-
#   cloudlessctl apply -f examples/ingress/whoami.yaml --wait
#   curl -H 'Host: whoami.localhost' "$(cloudlessctl get ingress whoami -o 'jsonpath={.items[0].status.addresses[0]}')"
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: whoami}
spec:
  replicas: 2
  containers:
    - name: whoami
      image: docker.io/traefik/whoami:v1.10
      args: [--port, "8080"]
      readinessProbe: {http: {path: /health, port: 8080}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: whoami}
spec:
  workload: whoami
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: whoami}
spec:
  rules:
    - {host: whoami.localhost, service: whoami} # a private name gets its certificate from the fabric's CA
  maxBodySize: 10Mi
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: whoami-admin}
spec:
  rules:
    - {host: whoami.localhost, path: /admin, service: whoami}
  basicAuth: {secret: whoami-admin}
  redirectToHttps: true
