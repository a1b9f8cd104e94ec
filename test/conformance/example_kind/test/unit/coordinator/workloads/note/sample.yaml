# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Note
metadata: {name: sample}
spec: {text: first}
---
apiVersion: cloudless.dev/v1
kind: Note
metadata: {name: sample}
spec: {text: second}
