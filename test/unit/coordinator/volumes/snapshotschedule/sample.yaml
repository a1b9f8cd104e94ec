# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: SnapshotSchedule
metadata: {name: sample}
spec: {snapshots: {schedule: "@daily"}}
---
apiVersion: cloudless.dev/v1
kind: SnapshotSchedule
metadata: {name: sample}
spec: {app: shop, snapshots: {schedule: "@hourly", keep: 24}}
