"""Implements the agent, which runs a node's replicas, connects them to the fabric's network, and reports their status.

May import: the shared `cloudless` modules; never `coordinator` or `ctl`.
"""
