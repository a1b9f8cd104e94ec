"""Stores the node's own state: the journal, signed assignments, and status that is not yet acknowledged.

May import: `core`.
"""
