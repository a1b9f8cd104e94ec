"""Implements the Secret kind: encrypted storage, its API, and delivery of values to the nodes that need them."""
