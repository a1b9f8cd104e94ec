"""Implements nodes in `cloudlessctl`."""
