# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: DisruptionBudget
metadata: {name: sample}
spec: {minAvailable: 1}
---
apiVersion: cloudless.dev/v1
kind: DisruptionBudget
metadata: {name: sample}
spec: {minAvailable: 50%}
