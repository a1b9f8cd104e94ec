"""Validation and defaults. `validation` checks a whole workload; most other modules check one part of it."""
