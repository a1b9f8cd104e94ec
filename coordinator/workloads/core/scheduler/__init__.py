"""Selects a node for each replica and explains the decision.

`plan.Planner` places replicas one by one on a working copy of the nodes. `filters` and `affinity` exclude nodes,
`score` ranks the rest, and `rejections` and `explain` produce the decision that is stored with the replica.

All nodes are evaluated at once, on the columns of a `table` that is derived incrementally from an earlier state's.
`cloudless.testing.scheduler.plain_scheduler` is the node-by-node reference that tests compare this package with.

May import: `records`, the top-level modules of `coordinator.core`, and the other subsystems' `core` packages; never
`reconcile`.
"""

from cloudless.coordinator.workloads.core.scheduler.plan import place
from cloudless.coordinator.workloads.core.scheduler.score import Weights

__all__ = ["Weights", "place"]
