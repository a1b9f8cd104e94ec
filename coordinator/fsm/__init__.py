"""Implements the replicated state machine: applies log entries to the state, and encodes entries and snapshots. It is
pure and deterministic.

May import: `core` and the subsystems' `core` packages. `registry` also loads the subsystems' `state` modules, by name.
"""
