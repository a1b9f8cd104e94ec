"""Workloads in `cloudlessctl`."""
