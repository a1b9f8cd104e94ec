"""Defines the object store's records in the replicated state.

It is pure, and every layer of the coordinator may import it.
"""
