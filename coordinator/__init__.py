"""Implements the coordinator, which replicates the state, schedules replicas, and serves the API and agents' sessions.

May import: the shared `cloudless` modules; never `agent` or `ctl`.
"""
