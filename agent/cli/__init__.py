"""Subcommands of `cloudless-agent`: `doctor` and `owner`.

May import: every package of the agent.
"""
