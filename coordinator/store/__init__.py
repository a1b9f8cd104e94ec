"""Implements the replicated store: proposes commands, applies committed entries, serves watches and writes snapshots.

May import: `engine`, `tables`, `wal`, `fsm` and `core`; never a concrete replication engine (`raft`, `etcd`).
"""
