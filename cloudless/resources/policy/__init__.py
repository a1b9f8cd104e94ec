"""The manifest side of the Policy kind."""
