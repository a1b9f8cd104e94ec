"""Stores, verifies and serves API tokens. They have no manifest, so they are not a registered kind."""
