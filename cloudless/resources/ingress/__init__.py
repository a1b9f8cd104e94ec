"""Defines the model and the manifest of the Ingress kind."""
