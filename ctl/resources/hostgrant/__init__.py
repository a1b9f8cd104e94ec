"""Implements the HostGrant kind in `cloudlessctl`."""
