"""Decides which replicas of each workload should exist, and on which nodes.

The decisions are pure, and live in `core`. Start at `core.reconcile.workload`, which compares one workload with its
replicas and returns a plan. It calls `core.scheduler` to select a node for each new replica. `core.assignments` lists
the replicas that a node must run, and `core.views` derives the status that users read.

autoscalers  the Autoscaler kind, and the leader's loop that carries out `core.autoscaling`
budgets      the DisruptionBudget kind; `core.disruption_budgets` enforces it in drains and moves
config_maps  the ConfigMap kind; `core.config_maps` selects those that go into an assignment
last_lines   the end of each failed container's output, which outlives its node
sleep        scale to zero: stops workloads that have no traffic

Workloads and replicas are built into the state, so their other parts are in the coordinator's shared packages:
`rpc.services` has the RPCs, `controllers.workloads` the reconcile loop, and `fsm.apply` the apply functions.
"""

import random
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Creates the loops of the reconciler, the autoscalers, sleep and the platform checks."""
    from cloudless.coordinator.controllers.workloads import workload_loop
    from cloudless.coordinator.workloads.autoscalers.controller import AutoscalerLoop
    from cloudless.coordinator.workloads.platform_checks import PlatformChecks
    from cloudless.coordinator.workloads.sleep.controller import SleepLoop
    from cloudless.coordinator.workloads.sleep.fabric import ConnectedFabric

    rng, scheduler = random.Random(), backend.config.scheduler  # noqa: S311
    reconciler = workload_loop(backend.store, usages=backend.hub.usages, scheduler=scheduler, rng=rng)
    sleep = SleepLoop(backend.store, ConnectedFabric(backend))
    return [reconciler, AutoscalerLoop(backend), sleep, PlatformChecks(backend)]


SUBSYSTEM: Final = Subsystem(
    state=("autoscalers", "budgets", "config_maps", "last_lines", "sleep"),
    api=("autoscalers", "budgets", "config_maps", "last_lines", "sleep"),
    loops=_loops,
)
