"""Defines the model and the manifest of the NetworkPolicy kind."""
