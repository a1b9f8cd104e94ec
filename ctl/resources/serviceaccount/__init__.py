"""Implements the ServiceAccount kind in `cloudlessctl`."""
