"""Finds a coordinator whose address has changed (ADR 0066).

Every method yields hints, which anybody may forge. A hint is used only after the server there has presented a
coordinator's certificate of this fabric, and never replaces a known address.

`choice` and `calls` hold the decisions, and are pure. `probe` verifies a hint, and `mdns` announces and queries on a
LAN. `search` combines them for clients and coordinators; an agent uses `agent/session/finder.py`.
"""
