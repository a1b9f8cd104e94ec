"""The gRPC API, one subpackage for each version.

May import: `cloudless.core`.
"""
