"""Implements the Workflow kind in `cloudlessctl`."""
