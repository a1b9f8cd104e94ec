"""Implements users in `cloudlessctl`."""
