"""Defines the gRPC API, with one subpackage for each version. `rpc` has a typed call for each RPC.

May import: `cloudless.core`.
"""
