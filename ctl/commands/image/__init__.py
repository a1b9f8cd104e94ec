"""Implements `image`, which imports, pulls, lists and prunes images on nodes."""
