"""Defines the interface between the store and a replication engine, the single-member engine, and the disk storage that
it shares with Raft.

May import: `tables`, `wal` and the layers below them.
"""
