"""Validates specs and fills in defaults. `validation` checks a whole workload; most other modules check one part."""
