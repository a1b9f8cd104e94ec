"""The model and the manifest of the HostGrant kind."""
