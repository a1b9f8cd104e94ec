"""Maintains the session with a coordinator: connection, heartbeats, assignments and status reports.

May import: `device`, `images`, `metrics`, `network`, `overlay`, `owner`, `runtime`, `runtime_discovery`, `state` and
`supervisor`.
"""
