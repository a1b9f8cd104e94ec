"""Moves tokens through the graph. `moves` takes one through a node, and `outcomes` ends it.

Both change a `draft` of the run, with its scoped `variables`. Each other module implements one construct.
"""
