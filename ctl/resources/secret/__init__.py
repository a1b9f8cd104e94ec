"""Secrets in `cloudlessctl`."""
