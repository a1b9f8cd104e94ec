"""Stores and serves the ConfigMap kind."""
