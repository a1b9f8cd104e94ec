"""Implements problems in `cloudlessctl`."""
