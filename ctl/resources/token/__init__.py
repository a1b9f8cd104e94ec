"""Implements join tokens in `cloudlessctl`."""
