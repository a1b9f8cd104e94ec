# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: sample}
spec:
  steps: [{name: greet, worker: {type: greet}}]
---
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: sample}
spec:
  steps: [{name: outer, steps: [{name: greet, worker: {type: greet}, input: {name: "${{ input.name }}"}}]}]
