# CPU time is shared in proportion to requests. This policy also requires CPU limits and caps them.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: require-cpu-limits}
spec:
  description: Every container says how much CPU and memory it may take, and not much more than it reserves.
  match: {types: [service, system]}
  rules:
    - name: limits
      effect: deny
      resources:
        requireLimits: [cpu, memory]
        maxLimits: {cpu: "4", memory: 8Gi}
        maxLimitPercentOfRequest: 400
        maxReplicas: 50
