"""Implements namespaces in `cloudlessctl`."""
