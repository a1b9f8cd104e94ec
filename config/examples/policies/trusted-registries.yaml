# Allows images only from these registries. An image that matches no `registries` allow rule is denied.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: trusted-registries}
spec:
  description: Images come from our own registry and from the official ones of Docker Hub.
  priority: 50
  rules:
    - name: registries
      effect: allow
      message: ask the platform team to mirror the image
      registries: {hosts: [registry.example.com, "*.registry.example.com:5000", docker.io]}
    - name: official-only
      effect: allow
      images: {references: ["registry.example.com/*", "*.registry.example.com:5000/*", "docker.io/library/*"]}
