"""Subcommands of `cloudless-agent`: `doctor` and `owner`.

May import: `core`, `device`, `identity`, `network`, `owner`, `runtime`, `state` and `supervisor`.
"""
