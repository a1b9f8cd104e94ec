"""The coordinator: replicates the fabric's state, schedules replicas, and serves the API and the agents' sessions.

May import: the shared `cloudless` modules; never `agent` or `ctl`.
"""
