"""The manifest side of the Service kind."""
