"""The model and the manifest of the Note kind."""
