"""Soft constraints that depend on the node alone, and not on the replicas that are placed meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.workloads.core.scheduler import node_affinity, score
from cloudless.coordinator.workloads.core.scheduler.affinity import FULL_WEIGHT
from cloudless.core.spec import NodeAffinity, WorkloadSpec


@dataclass(frozen=True, slots=True)
class Preference:
    """`points` is the penalty for a node with this facet value: at least 0 and below 2, like `score.points`."""

    facet: str
    points: Callable[[Any], float]


def node_preferences(spec: WorkloadSpec) -> list[Preference]:
    return [_preferred(term) for term in spec.placement.node_affinity if not term.required]


def _preferred(term: NodeAffinity) -> Preference:
    check, weight = node_affinity.any_of([term]), (term.weight or FULL_WEIGHT) / FULL_WEIGHT
    return Preference(node_affinity.facet_of([term]), lambda values: score.points(check(values) is not None) * weight)
