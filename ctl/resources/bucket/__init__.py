"""Implements the Bucket kind in `cloudlessctl`."""
