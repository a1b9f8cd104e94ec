"""Defines what workflows and runs consist of: the `graph`, the state of a `run`, its `events` and its `history`."""
