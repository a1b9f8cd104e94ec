# A namespaced policy, written by the namespace's administrators. It can narrow fabric-wide policies but not widen them.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: quota, namespace: shop}
spec:
  description: Small containers on the shop's own nodes.
  rules:
    - name: small
      effect: deny
      resources: {maxRequests: {cpu: "1", memory: 1Gi}, maxReplicas: 10}
    - name: own-nodes
      effect: deny
      nodeSelector: {required: {pool: shop-*}, forbidden: [node]}
    - name: no-processes
      effect: deny
      sources: {kinds: [process]}
