"""Implements the list and watch RPCs once, for any `Collection` of records."""
