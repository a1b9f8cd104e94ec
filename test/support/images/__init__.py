"""Builds and signs container images without a registry."""
