"""Simulated users of persistent volumes, snapshots and moves, and the checks of their data."""
