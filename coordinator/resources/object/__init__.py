"""The metadata of objects, in on-disk tables."""
