"""The node's own state: the journal, signed assignments, and status that a coordinator has not yet acknowledged.

May import: `core`.
"""
