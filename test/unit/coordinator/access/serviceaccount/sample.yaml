# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: ServiceAccount
metadata: {name: sample}
spec: {role: viewer}
---
apiVersion: cloudless.dev/v1
kind: ServiceAccount
metadata: {name: sample}
spec: {role: operator}
