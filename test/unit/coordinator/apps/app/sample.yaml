# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: App
metadata: {name: sample}
spec: {}
---
apiVersion: cloudless.dev/v1
kind: App
metadata: {name: sample}
spec: {updates: {}}
