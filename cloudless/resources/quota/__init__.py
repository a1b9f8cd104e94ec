"""The model and the manifest of the Quota kind."""
