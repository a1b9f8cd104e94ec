"""Implements events in `cloudlessctl`."""
