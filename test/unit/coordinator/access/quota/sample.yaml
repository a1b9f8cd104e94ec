# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Quota
metadata: {name: sample}
spec: {hard: {cpu: 2, memory: 1Gi}}
---
apiVersion: cloudless.dev/v1
kind: Quota
metadata: {name: sample}
spec: {hard: {cpu: 0.5, secrets: 0}}
