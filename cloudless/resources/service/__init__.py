"""Defines the manifest of the Service kind, and helpers for its networks and node ports."""
