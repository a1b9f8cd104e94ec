"""Applies events to a run: `handlers` for executors and timers, `interventions` and `migration` for operators."""
