"""Repair, recoding and garbage collection of chunks."""
