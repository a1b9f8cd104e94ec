# A canary rollout: 10% of the replicas first, then 50% until the rollout is promoted manually. Change the image and apply
# again to start it.
#
#   cloudlessctl apply -f config/examples/web-canary.yaml --wait
#   cloudlessctl rollout status workload/web-canary
#   cloudlessctl rollout promote workload/web-canary
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: web-canary
  labels: {app: web-canary}
spec:
  replicas: 4
  containers:
    - name: web
      image: cloudless.local/web:demo
      ports: [{name: http, containerPort: 8080}]
      resources:
        requests: {cpu: 20m, memory: 16Mi}
        limits: {memory: 64Mi, pids: 64}
      readinessProbe: {http: {path: /, port: http}, period: 1s}
  rollout:
    strategy: Canary
    minAvailable: 3
    progressDeadline: 2m
    autoRollback: true
    canary:
      steps:
        - {weight: 10, pause: 1m}
        - {weight: 50, pause: manual}
  termination:
    gracePeriod: 5s
    preStop: {sleep: 1s}
