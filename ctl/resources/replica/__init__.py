"""Replicas in `cloudlessctl`."""
