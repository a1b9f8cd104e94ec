"""Contains the pure part of notifications."""
