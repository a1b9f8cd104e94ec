"""Runs replicas: feeds events to the pure core and executes its effects. Includes probes, leases and eviction.

May import: `core`, `device`, `logs`, `metrics`, `paths`, `runtime`, `runtime_api` and `state`.
"""
