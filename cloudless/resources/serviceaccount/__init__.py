"""The model and the manifest of the ServiceAccount kind."""
