# Serves a page from each device of the Compose cluster. The page names the replica that responds:
#
#   docker compose exec -T coordinator cloudlessctl apply -f - --wait < deployments/docker/hello.yaml
#   curl http://127.0.0.1:8080
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: hello}
spec:
  replicas: 3
  containers:
    - name: web
      image: docker.io/traefik/whoami:v1.11.0
      args: [--port, "8080"]
      ports: [{name: http, containerPort: 8080, hostPort: 8080}]
      resources: {requests: {cpu: 50m, memory: 16Mi}, limits: {memory: 32Mi}}
      readinessProbe: {http: {path: /, port: http}, period: 1s}
  placement: {spread: [{topologyKey: node, required: true}]}
  disruption: {offlineGrace: 5s}
  termination: {gracePeriod: 2s}
