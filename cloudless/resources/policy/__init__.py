"""Defines the manifest of the Policy kind and its field docs."""
