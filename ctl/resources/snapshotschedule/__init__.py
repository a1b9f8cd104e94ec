"""Implements the SnapshotSchedule kind in `cloudlessctl`."""
