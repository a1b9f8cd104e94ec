"""Defines the model and the manifest of the SnapshotSchedule kind."""
