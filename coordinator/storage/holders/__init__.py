"""Tracks the nodes that hold chunks, and the sessions of their storage processes."""
