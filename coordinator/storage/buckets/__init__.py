"""Implements the Bucket kind: its storage and its API."""
