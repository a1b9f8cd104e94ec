"""Implements the HostGrant kind: its storage and its API."""
