"""Implements the write-ahead log and the snapshots: a coordinator's data on disk.

    DIR/lock                     held (flock) by the one process that uses DIR
    DIR/wal/<sequence>.wal       append-only segments; each starts with a marker record
    DIR/snapshots/<index>.snap   the two newest snapshots of the state

This is a Raft log: entries have a term and an index, the term and vote are stored in the same file, and a conflicting
suffix can be truncated. Read `record` (framing) first, then `reading` (the files of a log), `log` (append, truncation,
compaction), `snapshots` and `recovery`. `engine.storage` combines them for an engine.

Only `files` and `syncer` touch a real disk; `cloudless.testing.fakes.disk` simulates `files`. `inspect` checks a
directory without changing it.

May import: `fsm`, `core` and the subsystems' `core` packages.
"""
