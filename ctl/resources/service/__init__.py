"""Implements services in `cloudlessctl`."""
