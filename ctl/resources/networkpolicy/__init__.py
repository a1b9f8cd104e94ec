"""Implements the NetworkPolicy kind in `cloudlessctl`."""
