"""Workflows without I/O: the `engine` that advances a run, and the `expressions` that it evaluates."""
