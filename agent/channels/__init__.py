"""Serves the channels to a coordinator: logs, exec, cp, port forwarding, usage, diagnostics and images.

May import: `copier`, `core`, `images`, `logs`, `metrics`, `overlay` and `runtime_api`.
"""
