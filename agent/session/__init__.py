"""The session with a coordinator: connection, heartbeats, assignments and status reports.

May import: `device`, `images`, `metrics`, `network`, `overlay`, `owner`, `runtime_discovery` and `state`.
"""
