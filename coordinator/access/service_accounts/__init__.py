"""Implements the ServiceAccount kind: its storage and its API."""
