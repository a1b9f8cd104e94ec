"""Implements the Quota kind: its storage and its API."""
