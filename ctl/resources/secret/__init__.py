"""Implements secrets in `cloudlessctl`."""
