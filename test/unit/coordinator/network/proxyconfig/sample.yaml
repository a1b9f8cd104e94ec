# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: ProxyConfig
metadata: {name: sample}
spec: {program: traefik, entryPoints: [{name: web, port: 80, public: true, asDefault: true}]}
---
apiVersion: cloudless.dev/v1
kind: ProxyConfig
metadata: {name: sample}
spec:
  program: traefik
  mustEnable: true
  entryPoints: [{name: web, port: 80, public: true, asDefault: true, middlewares: [office]}]
  middlewares: [{name: office, allowFrom: [192.0.2.0/24]}]
