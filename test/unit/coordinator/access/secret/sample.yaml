# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: sample}
stringData: {password: first}
---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: sample}
stringData: {password: second}
