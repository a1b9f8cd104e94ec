"""Defines the SnapshotSchedule kind."""
