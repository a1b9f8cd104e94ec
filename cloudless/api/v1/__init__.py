"""Holds the generated protobuf code, and the conversion between its messages and the domain objects.

May import: `cloudless.core`.
"""
