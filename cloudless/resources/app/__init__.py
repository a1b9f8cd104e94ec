"""Defines the model and the manifest of the App kind."""
