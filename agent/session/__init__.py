"""The session with a coordinator: connection, heartbeats, assignments and status reports.

May import: `overlay`, `owner`, `device` and the layers below them.
"""
