"""Computes when timers and scheduled runs are due, and which partitions they cover."""
