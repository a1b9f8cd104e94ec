"""The replicated store: proposes commands, applies committed entries, serves watches and writes snapshots.

May import: `engine`, `wal`, `fsm` and `core`; never a concrete replication engine (`raft`, `etcd`).
"""
