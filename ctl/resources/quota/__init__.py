"""Implements the Quota kind in `cloudlessctl`."""
