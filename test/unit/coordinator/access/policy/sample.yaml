# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: sample}
spec: {rules: [{name: few, effect: deny, cel: "spec.replicas > 10"}]}
---
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: sample}
spec: {rules: [{name: few, effect: deny, cel: "spec.replicas > 20"}]}
