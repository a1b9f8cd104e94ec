"""Implements the ConfigMap kind in `cloudlessctl`."""
