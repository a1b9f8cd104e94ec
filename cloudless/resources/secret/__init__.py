"""The manifest side of the Secret kind."""
