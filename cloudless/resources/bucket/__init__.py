"""Defines the model and the manifest of the Bucket kind."""
