"""Implements workloads in `cloudlessctl`."""
