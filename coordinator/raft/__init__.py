"""Implements the Raft engine: a pure core (`core`), and the shell that connects it to disk, network and clock.

May import: `engine` and the layers below it; never `store` or `etcd`.
"""
