"""Implements the Ingress kind in `cloudlessctl`."""
