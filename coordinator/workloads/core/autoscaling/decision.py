"""Decides the replica count of one autoscaler's workload from a sample of its replicas' use."""

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.autoscaling.behavior import History, rate_limited, stabilized
from cloudless.coordinator.workloads.core.autoscaling.demand import Demand, recommend_for
from cloudless.coordinator.workloads.core.autoscaling.recommendation import Reading, Recommendation, recommend
from cloudless.coordinator.workloads.core.records.resources import requested
from cloudless.core.model import NodeState, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import ResourceAmounts, running_containers
from cloudless.resources.autoscaler.model import (
    OF_DEMAND,
    UNKNOWN,
    Autoscaler,
    AutoscalerMetric,
    AutoscalerStatus,
    describe_use,
    metrics_of,
    target_of,
)

MEASURED: Final = (ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY)
_NOT_STARTED: Final = (ReplicaPhase.PENDING, ReplicaPhase.ASSIGNED, ReplicaPhase.PREPARING)
_WARM_UP_MS: Final = 5 * 60_000  # during this, an unready replica's CPU usage counts as start-up work
_FIRST_READINESS_MS: Final = 30_000  # a replica whose phase last changed within this of its start was never ready
_REPORT_EVERY_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class Sample:
    used: Mapping[tuple[str, str], ResourceAmounts]  # by replica id and container; no entry: not measured
    began_at_ms: int  # the fabric's time
    demand: Demand = dataclasses.field(default_factory=Demand)


@dataclass(frozen=True, slots=True)
class Decision:
    replicas: int
    history: History
    current: tuple[int, ...] = ()  # as `AutoscalerStatus.current`
    message: str = ""  # as `AutoscalerStatus.message`
    because: str = ""  # the cause of a change, for its event


def decide(state: State, autoscaler: Autoscaler, sample: Sample, history: History, *, monotonic_ms: int) -> Decision:
    """Decides the replica count for an active autoscaler (`targets.why_inactive`) from a sample and its history."""
    spec = autoscaler.spec
    record = state.workloads[autoscaler.metadata.namespace, spec.workload]
    count = record.spec.replicas
    least = max(1, spec.min_replicas, record.spec.rollout.min_available)
    most = max(least, spec.max_replicas)
    if not least <= count <= most:
        return Decision(min(max(count, least), most), history, because=f"the count must be from {least} to {most}")
    metrics = metrics_of(spec)
    results = [_recommendation(state, record, metric, sample) for metric in metrics]
    current = tuple(UNKNOWN if isinstance(result, str) else result.current for result in results)
    problem = next((result for result in results if isinstance(result, str)), "")
    counts = [(result.replicas, at) for at, result in enumerate(results) if not isinstance(result, str)]
    recommended, decisive = max(counts, default=(0, 0))
    if problem and recommended < count:
        return Decision(count, history, current, problem)  # the missing metric might forbid scaling down
    stable, history = stabilized(spec, history, current=count, recommended=recommended, now_ms=monotonic_ms)
    bounded = min(max(stable, least), most)
    limited = rate_limited(spec, history, current=count, wanted=bounded, now_ms=monotonic_ms)
    if limited != bounded:
        problem = "limited by the scaling policies"
    elif recommended > most == limited:
        problem = "limited by maxReplicas"
    elif limited != min(max(recommended, least), most):
        problem = "waits for the stabilization window"
    return Decision(limited, history, current, problem, describe_use(metrics[decisive], current[decisive]))


def is_worth_recording(before: AutoscalerStatus | None, after: AutoscalerStatus) -> bool:
    """Returns whether a status is worth a log entry. Usage fluctuates, and an idle fabric should rarely write."""
    if before is None or (before.replicas, before.message) != (after.replicas, after.message):
        return True
    if len(before.current) != len(after.current):
        return True
    if any(
        abs(old - new) > max(5, old // 10) or (old < 0) is not (new < 0)
        for old, new in zip(before.current, after.current, strict=True)
    ):
        return True
    return before.current != after.current and abs(after.observed_at_ms - before.observed_at_ms) >= _REPORT_EVERY_MS


def _recommendation(
    state: State, record: WorkloadRecord, metric: AutoscalerMetric, sample: Sample
) -> Recommendation | str:
    """Returns the metric's recommendation, or why it has none."""
    if metric.resource in OF_DEMAND:
        return recommend_for(state, record, metric, sample.demand)
    if metric.container and all(container.name != metric.container for container in running_containers(record.spec)):
        return f"workload {record.metadata.name} has no container {metric.container}"
    field = "cpu_millis" if metric.resource == "cpu" else "memory_bytes"
    readings = []
    for replica in _counted(state, record):
        running = running_containers(state.spec_of(replica) or record.spec)
        containers = [container for container in running if metric.container in ("", container.name)]
        if not containers:
            continue
        requests = [getattr(requested(container), field) for container in containers]
        if metric.utilization and not all(requests):
            return f"a container has no {metric.resource} request; set one, or use an average as the target"
        amounts = [sample.used.get((replica.id, container.name)) for container in containers]
        used = None if None in amounts else sum(getattr(amount, field) for amount in amounts)
        warming = metric.resource == "cpu" and used is not None and _warms_up(replica, sample)
        readings.append(Reading(used, sum(requests), warming or replica.status.phase in _NOT_STARTED))
    found = recommend(
        readings, replicas=record.spec.replicas, target=target_of(metric), relative=metric.utilization > 0
    )
    return found or f"the {metric.resource} use of no ready replica is known"


def _counted(state: State, record: WorkloadRecord) -> list[Replica]:
    """Returns the live replicas, except those on unreachable nodes that already have a replacement."""
    reachable: list[Replica] = []
    unreachable: list[Replica] = []
    for replica in state.replicas_of(record.metadata.namespace, record.metadata.name):
        if not replica.stopping and replica.status.phase in (*_NOT_STARTED, *MEASURED):
            node = state.nodes.get(replica.node_id)
            (reachable if node is None or node.state is NodeState.READY else unreachable).append(replica)
    return reachable + unreachable[: max(0, record.spec.replicas - len(reachable))]


def _warms_up(replica: Replica, sample: Sample) -> bool:
    """Returns whether a replica's CPU use is start-up work. One that became unready later may be overloaded instead."""
    ready = replica.status.phase is ReplicaPhase.READY
    if sample.began_at_ms - replica.assigned_at_ms < _WARM_UP_MS:
        return not ready or replica.phase_since_ms > sample.began_at_ms
    return not ready and replica.phase_since_ms - replica.assigned_at_ms < _FIRST_READINESS_MS
