"""Implements `login` and `logout`."""
