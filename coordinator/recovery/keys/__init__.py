"""Manages the recovery key: its record in the state, its RPC, and the key of a new fabric."""
