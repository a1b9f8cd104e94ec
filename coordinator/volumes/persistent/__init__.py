"""Defines the Volume kind: its storage and its API."""
