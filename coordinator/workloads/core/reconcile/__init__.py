"""Reconciles workloads: compares desired with actual state and plans the next step.

`reconcile` takes one workload in one state and returns a plan. It is level-triggered and stateless, so any leader may
call it at any time, any number of times. `replica_groups` classifies a workload's replicas; `service`, `stateful`,
`ordinals`, `system`, `jobs` and `stopped` decide; `dirty_keys` lists the workloads that a change affects.

May import: `scheduler`, `records` and the other modules of `workloads.core`, `coordinator.core`, and the other
subsystems' `core` packages.
"""

from cloudless.coordinator.workloads.core.reconcile.dirty import dirty_keys, in_order
from cloudless.coordinator.workloads.core.reconcile.workload import Plan, reconcile

__all__ = ["Plan", "dirty_keys", "in_order", "reconcile"]
