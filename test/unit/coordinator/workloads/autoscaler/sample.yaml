# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Autoscaler
metadata: {name: sample}
spec: {workload: web, maxReplicas: 2}
---
apiVersion: cloudless.dev/v1
kind: Autoscaler
metadata: {name: sample}
spec: {workload: web, maxReplicas: 3}
