# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: ConfigMap
metadata: {name: sample}
spec: {data: {mode: first}}
---
apiVersion: cloudless.dev/v1
kind: ConfigMap
metadata: {name: sample}
spec: {data: {mode: second}}
