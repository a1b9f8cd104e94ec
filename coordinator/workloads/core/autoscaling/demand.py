"""Recommends a replica count from the work of a whole workload: its requests in flight, or its workflow steps."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil

from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.workloads.core.autoscaling.recommendation import TOLERANCE, Recommendation
from cloudless.core.model import ReplicaPhase, WorkloadRecord
from cloudless.core.service import Service
from cloudless.resources.autoscaler.model import STEPS, AutoscalerMetric, target_of


@dataclass(frozen=True, slots=True)
class Demand:
    request_millis: Mapping[WorkloadKey, int] = field(default_factory=dict)  # no entry: no ingress routes to it
    incomplete: str = ""  # why some requests may be missing
    steps: Mapping[tuple[str, str], int] = field(default_factory=dict)  # by namespace and worker type


def requests_by_workload(state: State, by_service: Mapping[str, int]) -> Mapping[WorkloadKey, int]:
    """Divides the requests of each `namespace/service` among its workloads, by their ready replicas."""
    found: Counter[WorkloadKey] = Counter()
    selection = Selection(state)
    for name, millis in by_service.items():
        namespace, _, short = name.partition("/")
        service = state.table(Service).get((namespace, short))
        ready = {key: _ready(state, key) for key in (selection.workloads_of(service) if service else ())}
        for key, count in ready.items():
            found[key] += millis * count // max(1, sum(ready.values()))
    return found


def _ready(state: State, key: WorkloadKey) -> int:
    """Returns the number of the workload's ready replicas that are not stopping."""
    return sum(
        replica.status.phase is ReplicaPhase.READY and not replica.stopping for replica in state.replicas_of(*key)
    )


def recommend_for(
    state: State, record: WorkloadRecord, metric: AutoscalerMetric, demand: Demand
) -> Recommendation | str:
    """Returns the recommendation of a metric of requests or steps, or why it has none."""
    key, replicas = (record.metadata.namespace, record.metadata.name), record.spec.replicas
    if metric.resource == STEPS:
        steps = demand.steps.get((key[0], metric.worker_type))
        return "the steps are not counted yet" if steps is None else _spread(1000 * steps, metric, replicas)
    if key not in demand.request_millis:
        return demand.incomplete or f"no ingress routes to workload {key[1]}, so its requests are not known"
    if not _ready(state, key):  # the proxy refuses requests at once, which looks like no load
        return "the requests of no ready replica are known"
    found = _spread(demand.request_millis[key], metric, replicas)
    return demand.incomplete if demand.incomplete and found.replicas <= replicas else found


def _spread(millis: int, metric: AutoscalerMetric, replicas: int) -> Recommendation:
    """Recommends the count at which each replica's share of the demand meets the target, within the tolerance."""
    needed = Fraction(millis, target_of(metric))
    return Recommendation(replicas if abs(needed / replicas - 1) <= TOLERANCE else ceil(needed), millis // replicas)
