"""Implements the subcommands `doctor` and `owner` of `cloudless-agent`.

May import: `core`, `device`, `identity`, `network`, `owner`, `runtime`, `state` and `supervisor`.
"""
