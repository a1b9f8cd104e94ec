"""Implements policies in `cloudlessctl`."""
