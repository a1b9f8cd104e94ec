"""Deterministic simulation of the replicated log, on virtual time and under seeded faults.

Each of the three or five members runs the real store, engine, Raft core and WAL.

    processes   an event loop whose callbacks belong to processes, which can be killed, frozen and given a wrong clock
    registers   the small replicated state machine that makes histories checkable
    oracle      the invariants, checked at every step across all members and restarts
    world       the members (process, disk, clock) and the network between them
    clients     random clients and the history of their requests and results
    faults      the faults, drawn from the seed; `profile` sets their rates
    scenario    runs and checks one seed

`python -m cloudless.testing.sim_raft` runs seeds. The same seed gives the same history, regardless of PYTHONHASHSEED.

May import: everything.
"""
