"""Generated protobuf code, and conversion between its messages and the domain objects.

May import: `cloudless.core`.
"""
