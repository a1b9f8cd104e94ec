"""Turns a caller's inputs into the items of a batch, and finds those that have no result yet."""
