"""Defines the model and the manifest of the Volume kind."""
