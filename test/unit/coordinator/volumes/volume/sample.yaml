# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {name: sample}
spec: {size: 1Gi}
---
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {name: sample}
spec: {size: 2Gi}
