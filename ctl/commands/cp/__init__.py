"""Implements `cp`, which copies files to and from replicas."""
