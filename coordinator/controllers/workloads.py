"""Connects the workload reconciler of `core` to the generic loop, and exports scheduling metrics."""

import random
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Final

from prometheus_client import Counter, Summary

from cloudless.config import SchedulerConfig
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.commands import ApplyPlan
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.store.store import Batch, Store
from cloudless.coordinator.workloads.core.reconcile import workload
from cloudless.coordinator.workloads.core.reconcile.dirty import dirty_keys, in_order
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.core.model import NodeUsage, PlacementDecision

_NODES_DESCRIBED: Final = 10
_BATCH_MIN: Final = 16  # placements

DECISIONS = Counter("cloudless_scheduling_decisions_total", "Scheduling decisions by result.", ["result"])
_PLACED, _PENDING = DECISIONS.labels("placed"), DECISIONS.labels("pending")
PREEMPTIONS = Counter("cloudless_scheduling_preemptions_total", "Replicas selected for preemption.")
SCORE = Summary("cloudless_scheduling_score", "Unweighted score of the selected nodes, by term.", ["term"])


def workload_loop(
    store: Store[State],
    *,
    usages: Callable[[], Mapping[str, NodeUsage]],
    scheduler: SchedulerConfig,
    rng: random.Random,
) -> ReconcileLoop[State, WorkloadKey]:
    """Returns the loop that reconciles workloads with their specs. `usages` returns current usage by node id."""
    weights = weights_of(scheduler)

    def reconcile(state: State, key: WorkloadKey, now_ms: int, seed: int) -> workload.Plan:
        """Returns the workload's plan, and counts its placements in the metrics."""
        namespace, name = key
        plan = workload.reconcile(
            state,
            namespace,
            name,
            now_ms=now_ms,
            weights=weights,
            usage=usages(),
            id_seed=seed,
            clock_stability=store.clock_stability,
        )
        for command in plan.commands:
            if isinstance(command, ApplyPlan):
                _count(command)
        return plan

    def dirty(batch: Batch[State]) -> Iterable[WorkloadKey]:
        """Returns the workloads that a batch of changes affects, in processing order."""
        state = batch.state
        keys = dirty_keys(batch.changes, state)
        return in_order(keys, state) if keys else ()

    return ReconcileLoop(
        store,
        name="workloads",
        dirty=dirty,
        all_keys=lambda state: in_order(state.workloads, state),
        reconcile=reconcile,
        rng=rng,
        actor="system/reconciler",
        describe=_described,
        exclusive=_is_batch,
    )


def _is_batch(plan: workload.Plan) -> bool:
    """Returns whether the plan places many replicas. Plans based on the same state choose the same nodes, so most of a
    concurrent second batch would be rejected."""
    planned = (replica for command in plan.commands if isinstance(command, ApplyPlan) for replica in command.replicas)
    return sum(bool(replica.placement.node_id) for replica in planned) >= _BATCH_MIN


def _described(plan: workload.Plan) -> Mapping[str, str | int]:
    """Returns the attributes of a plan's tracing span."""
    decided = [command for command in plan.commands if isinstance(command, ApplyPlan)]
    nodes = [planned.placement.node_id for command in decided for planned in command.replicas]
    return {
        "placed": sum(map(bool, nodes)),
        "pending": nodes.count(""),
        "stopped": sum(len(command.stops) for command in decided),
        "nodes": ",".join(sorted(set(nodes) - {""})[:_NODES_DESCRIBED]),
    }


def _count(plan: ApplyPlan) -> None:
    """Adds a plan's placements and preemptions to the scheduling metrics."""
    PREEMPTIONS.inc(len(plan.preemptions))
    for planned in plan.replicas:
        if planned.placement.node_id:
            _PLACED.inc()
            _count_score(planned.placement)
        else:
            _PENDING.inc()


def _count_score(placement: PlacementDecision) -> None:
    """Records each score term of the chosen node in the metrics."""
    chosen = next((candidate for candidate in placement.candidates if candidate.node_id == placement.node_id), None)
    for term in chosen.terms if chosen is not None else ():
        _score_of(term.name).observe(term.value)


@cache  # there are six terms, and thousands of replicas may be placed at once
def _score_of(term: str) -> Summary:
    """Returns the summary metric for this score term."""
    return SCORE.labels(term)
