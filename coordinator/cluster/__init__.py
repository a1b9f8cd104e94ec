"""Coordinator membership: joining, addresses, readiness, detection of cloned data directories, and CA renewal.

May import: `store` and the layers below it.
"""
