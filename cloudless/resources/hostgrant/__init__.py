"""Defines the HostGrant kind: its model and manifest, and the rights that a workload needs."""
