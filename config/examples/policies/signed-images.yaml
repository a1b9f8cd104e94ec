# Production images must be signed with the release key. Nodes verify the signature before an image starts; docs/policy.md
# explains signing. The key is an example: replace it with the contents of your cosign.pub.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: signed-images}
spec:
  description: Production runs what our releases signed.
  match: {namespaces: [prod, "prod-*"]}
  rules:
    - name: release-key
      effect: deny
      message: releases are signed by the pipeline
      signatures:
        references: ["registry.example.com/*"]
        keys:
          - |
            -----BEGIN PUBLIC KEY-----
            MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEkl6NpXKkaY3EopVMivc/ezJh6lL1
            c4bOPoZ1ohqGnE2ZByqrMB4mwZAE1yCXXhY57ts8ctqNeepAzRp50D/cdQ==
            -----END PUBLIC KEY-----
    - name: nothing-else
      effect: allow
      registries: {hosts: [registry.example.com]}
