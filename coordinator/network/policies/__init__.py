"""Stores and serves the NetworkPolicy kind."""
