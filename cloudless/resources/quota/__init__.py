"""Defines the model and the manifest of the Quota kind."""
