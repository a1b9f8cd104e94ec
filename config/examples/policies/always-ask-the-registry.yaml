# A workload can start from an image cached on its node even if its credentials could not pull that image. If tenants
# share nodes and must not run each other's private images, every start has to check with the registry.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: always-ask-the-registry}
spec:
  rules:
    - name: always
      effect: deny
      message: 'write imagePullPolicy: Always'
      cel: 'spec.containers.exists(c, has(c.image) && (!has(c.imagePullPolicy) || c.imagePullPolicy != "Always"))'
