"""Implements the App kind in `cloudlessctl`."""
