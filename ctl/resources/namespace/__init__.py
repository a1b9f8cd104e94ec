"""Namespaces in `cloudlessctl`."""
