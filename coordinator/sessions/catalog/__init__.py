"""Maintains the service catalog, and tracks which part of it each session was sent."""
