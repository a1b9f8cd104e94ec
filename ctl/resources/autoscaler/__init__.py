"""Implements the Autoscaler kind in `cloudlessctl`."""
