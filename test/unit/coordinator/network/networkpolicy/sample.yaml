# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: NetworkPolicy
metadata: {name: sample}
spec: {ingress: {}}
---
apiVersion: cloudless.dev/v1
kind: NetworkPolicy
metadata: {name: sample}
spec: {ingress: {allow: [{ports: [{port: 80}]}]}}
