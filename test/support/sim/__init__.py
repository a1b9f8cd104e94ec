"""Deterministic simulation: real coordinators and agents on virtual time, under seeded faults.

    world        assembles `coordinators` and `agents`, each a process on one of the `hosts`
    faults       injects faults; `profile` configures a run
    clients      uses the fabric; `operators` intervenes once the faults are over
    departures   removes nodes and enrols them again
    networks     tracks each node's view of other nodes and of services
    checks       with `ledger`, verifies the invariants at every step and the final state
    served       adds the whole API, images and files, so that the real clients can use the fabric

`python -m cloudless.testing.sim` runs seeds. The same seed gives the same history, regardless of PYTHONHASHSEED.

May import: everything.
"""
