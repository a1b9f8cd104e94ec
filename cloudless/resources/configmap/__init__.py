"""The model and the manifest of the ConfigMap kind."""
