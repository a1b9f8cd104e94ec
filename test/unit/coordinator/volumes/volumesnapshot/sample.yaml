# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: VolumeSnapshot
metadata: {name: sample}
spec: {volume: data}
---
apiVersion: cloudless.dev/v1
kind: VolumeSnapshot
metadata: {name: sample, labels: {reason: upgrade}}
spec: {volume: data}
