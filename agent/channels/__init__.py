"""Streams that a coordinator opens to the node: logs, exec, cp, port forwarding, usage, diagnostics and images.

May import: `overlay`, `images`, `logs` and `core`.
"""
