"""Implements the S3 operations. Each takes a `Call`, and sends its response or raises S3Error or CloudlessError.

An operation may be run a second time if its bucket was replaced before it answered. `attributes` and `conditions` hold
shared code.
"""
