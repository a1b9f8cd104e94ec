"""The model and the manifest of the NetworkPolicy kind."""
