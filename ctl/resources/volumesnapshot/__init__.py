"""Implements the VolumeSnapshot kind in `cloudlessctl`."""
