# The strictest policy that most programs run under, modelled on Kubernetes' "restricted" Pod Security Standard.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: restricted}
spec:
  description: No root, no capabilities but one, default profiles, a read-only root.
  priority: 80
  match: {labels: {tier: "*"}, excludeNamespaces: [system]}
  rules:
    - name: contexts
      effect: deny
      securityContext:
        runAsNonRoot: true
        runAsUser: ["1000-65535"]
        readOnlyRootFilesystem: true
        seccompTypes: [RuntimeDefault, Strict]
        appArmorTypes: [RuntimeDefault]
        forbiddenSysctls: ["kernel.*"]
    - name: drop-all
      effect: deny
      capabilities: {requireDrop: [ALL]}
    - name: add-one
      effect: allow
      capabilities: {add: [NET_BIND_SERVICE]}
    - name: no-host
      effect: deny
      hostNamespaces: {}
    - name: no-privileged
      effect: deny
      privileged: {}
    - name: ports
      effect: deny
      hostPorts: {ports: ["1-1023"]}
    - name: volumes
      effect: allow
      volumes: {kinds: [ephemeral, secret, config], maxSize: 10Gi}
