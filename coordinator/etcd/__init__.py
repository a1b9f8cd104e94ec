"""Implements the etcd engine, which stores the log and snapshots in an etcd cluster that the operator runs.

May import: `engine` and the layers below it; never `store` or `raft`.
"""
