"""The VolumeSnapshot kind."""
