"""Manages the node's certificate: enrollment with a join token, and renewal.

May import: `state`.
"""
