"""Streams that a coordinator opens to the node: logs, exec, cp, port forwarding, usage, diagnostics and images.

May import: `copier`, `core`, `images`, `logs`, `metrics`, `overlay` and `runtime_api`.
"""
