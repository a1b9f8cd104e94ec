"""Defines the model and the manifest of the VolumeSnapshot kind."""
