# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: sample}
spec: {workload: web, ports: [{port: 80}]}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: sample}
spec: {workload: web, ports: [{port: 8080}]}
