"""Stores and serves the Autoscaler kind."""
