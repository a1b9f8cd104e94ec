"""Nodes in `cloudlessctl`."""
