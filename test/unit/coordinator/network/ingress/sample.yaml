# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: sample}
spec: {rules: [{host: sample.test, service: first}]}
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {name: sample}
spec: {rules: [{host: sample.test, service: second}]}
