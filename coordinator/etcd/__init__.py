"""The etcd engine: stores the log and snapshots in an etcd cluster that the operator already runs.

May import: `engine` and the layers below it; never `store` or `raft`.
"""
