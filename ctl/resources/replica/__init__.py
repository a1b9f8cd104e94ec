"""Implements replicas in `cloudlessctl`."""
