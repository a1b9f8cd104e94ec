"""Manages agent sessions: heartbeats and failure detection, status reports, assignments, and channels to nodes.

May import: `cluster`, `store`, the layers below them, and the subsystems' `core` packages.
"""
