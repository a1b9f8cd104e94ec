"""Policies in `cloudlessctl`."""
