"""Defines the model and the manifest of the ServiceAccount kind."""
