"""Defines the manifest of the Secret kind."""
