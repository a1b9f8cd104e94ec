"""The SnapshotSchedule kind."""
