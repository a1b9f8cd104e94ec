"""Runs replicas: feeds events to the pure core and executes its effects. Includes probes, leases and eviction.

May import: `device`, `runtime`, `logs`, `state` and `core`.
"""
