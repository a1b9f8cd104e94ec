"""Implements pure Raft: `step(state, event, now_ms=, jitter=) -> (state, effects)`.

It follows D. Ongaro, "Consensus: Bridging Theory and Practice" (Stanford, 2014), which "§" refers to in this package.
The core holds only the shape of the log (the term of each index); the shell stores the entries.

    model      members, the log's shape, each peer's progress, and the state
    messages   messages between members
    events     inputs to a member
    effects    actions for the shell
    start      the initial state
    step       the transition function, which dispatches to election, follower, replication, commit, disk, reads,
               membership, leadership_transfer, snapshots and timing
    draft      the mutable state within one step

May import: the record types of `wal.record`, and `cloudless.core`; nothing that does I/O.
"""
