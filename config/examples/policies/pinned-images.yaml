# In production, images must be pinned by digest or at least not use `latest`; elsewhere violations are only audited.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: pinned-images}
spec:
  description: What runs in production is known to the byte.
  match: {namespaces: [prod, "prod-*"]}
  rules:
    - name: no-latest
      effect: deny
      images: {tags: [latest]}
    - name: digest
      effect: audit
      message: pin it, as in name@sha256:...
      images: {requireDigest: true}
