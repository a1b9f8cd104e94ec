# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Bucket
metadata: {name: sample}
spec: {quota: 1Gi}
---
apiVersion: cloudless.dev/v1
kind: Bucket
metadata: {name: sample}
spec: {quota: 2Gi}
