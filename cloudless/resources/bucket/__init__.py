"""The model and the manifest of the Bucket kind."""
