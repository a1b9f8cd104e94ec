"""Test harnesses for the Raft core and the Raft engine.

May import: everything.
"""
