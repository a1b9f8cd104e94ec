"""Defines soft constraints that depend on the node alone, and not on the replicas that are placed meanwhile."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.workloads.core.scheduler import attributes, node_affinity, score
from cloudless.coordinator.workloads.core.scheduler.affinity import FULL_WEIGHT
from cloudless.core.model import WorkloadRecord
from cloudless.core.sleep import SleepPhase
from cloudless.core.spec import NodeAffinity, WorkloadSpec


@dataclass(frozen=True, slots=True)
class Preference:
    """Penalizes nodes by a facet. `points` gives a value's penalty: at least 0 and below 2, like `score.points`."""

    facet: str
    points: Callable[[Any], float]


def node_preferences(spec: WorkloadSpec) -> list[Preference]:
    return [_preferred(term) for term in spec.placement.node_affinity if not term.required]


def wake_preferences(record: WorkloadRecord) -> list[Preference]:
    """Returns a waking workload's preference for the nodes that kept its images, or []."""
    nodes = record.sleep.nodes if record.sleep is not None and record.sleep.phase is SleepPhase.WAKING else ()
    return [Preference(attributes.DOMAIN + "node", lambda node_id: score.points(node_id not in nodes))] if nodes else []


def _preferred(term: NodeAffinity) -> Preference:
    check, weight = node_affinity.any_of([term]), (term.weight or FULL_WEIGHT) / FULL_WEIGHT
    return Preference(node_affinity.facet_of([term]), lambda values: score.points(check(values) is not None) * weight)
