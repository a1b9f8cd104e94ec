"""Agent sessions: heartbeats and failure detection, status reports, assignments, and channels to nodes.

May import: `store` and the layers below it.
"""
