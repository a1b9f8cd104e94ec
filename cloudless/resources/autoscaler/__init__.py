"""Defines the model and the manifest of the Autoscaler kind."""
