"""The model and the manifest of the SnapshotSchedule kind."""
