# One replica on each matching node (type: system), including tainted nodes.
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: node-agent
  namespace: system
spec:
  type: system
  priority: 90
  containers:
    - name: agent
      image: cloudless.local/web:demo
      command: [/bin/sh, -c, "while true; do cat /proc/loadavg; sleep 30; done"]
      resources:
        requests: {cpu: 10m, memory: 8Mi}
        limits: {cpu: 100m, memory: 16Mi, pids: 16}
  placement:
    tolerations: [{operator: Exists}]
