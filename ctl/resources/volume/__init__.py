"""Implements the Volume kind in `cloudlessctl`."""
