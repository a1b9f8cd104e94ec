"""Implements ImageService, and tracks the images that nodes must fetch or keep."""
