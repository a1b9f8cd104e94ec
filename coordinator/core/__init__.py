"""Holds the coordinator's pure core: the replicated state, its commands, and the decisions made from it.

    entry ──► fsm.machine.apply ──► State ──► reconcile ──► ApplyPlan ──► (log) ──► fsm.machine.apply ...
                                      │           └─ scheduler: selects a node and explains the choice
                                      ├─► assignments: the replicas that one node must run
                                      └─► views: the status shown to users

`commands` defines the entries of the replicated log, and `state` the records that they change. `reconcile`,
`scheduler`, `assignments` and `views` are in `workloads.core`. `reconcile` compares desired with actual state and plans
the difference. Nothing here reads a clock, does I/O or generates a random id: times and seeds are arguments, and
decisions are returned as data.

May import: the shared `cloudless` modules and the subsystems' `core` packages; no other package of the coordinator.
"""
