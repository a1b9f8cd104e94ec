"""Defines the model and the manifest of the ConfigMap kind."""
