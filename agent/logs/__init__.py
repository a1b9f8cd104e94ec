"""Manages container logs: reading, following, rotation, and retention after a replica is removed.

May import: `metrics` and `runtime_api`.
"""
