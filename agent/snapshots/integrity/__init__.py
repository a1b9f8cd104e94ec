"""Finds damage in the copies of a volume by their checksums, and repairs it."""
