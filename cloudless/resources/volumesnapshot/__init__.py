"""The model and the manifest of the VolumeSnapshot kind."""
