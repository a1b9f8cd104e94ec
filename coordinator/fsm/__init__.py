"""The replicated state machine: applies log entries to the state, and encodes entries and snapshots. Pure and
deterministic.

May import: `core`. `registry` also loads the `state` module of each registered kind, by name.
"""
