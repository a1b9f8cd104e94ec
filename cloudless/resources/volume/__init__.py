"""The model and the manifest of the Volume kind."""
