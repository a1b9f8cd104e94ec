"""Adds and compares resource amounts, and computes the reservation of one replica of a spec."""

from collections.abc import Iterable
from typing import Final

from cloudless.core.ordinals import is_indexed
from cloudless.core.replacing import replace
from cloudless.core.service import ServiceSpec
from cloudless.core.spec import (
    Completion,
    Container,
    Disruption,
    Ordinals,
    ResourceAmounts,
    Rollout,
    WorkloadSpec,
    running_containers,
)

NOTHING: Final = ResourceAmounts()
_MAX: Final = 2**63 - 1  # the log's largest integer; sums saturate here

# For these resources, an unstated capacity means zero. For the others it means unlimited.
ALWAYS_LIMITED: Final = ("cpu_millis", "memory_bytes")
ACCOUNTED: Final = ("cpu_millis", "memory_bytes", "storage_bytes", "egress_bps", "pids")


def plus(left: ResourceAmounts, right: ResourceAmounts) -> ResourceAmounts:
    """Returns the sum of each resource, capped at the maximum amount."""
    return ResourceAmounts(
        min(left.cpu_millis + right.cpu_millis, _MAX),
        min(left.memory_bytes + right.memory_bytes, _MAX),
        min(left.storage_bytes + right.storage_bytes, _MAX),
        min(left.egress_bps + right.egress_bps, _MAX),
        min(left.pids + right.pids, _MAX),
    )


def minus(left: ResourceAmounts, right: ResourceAmounts) -> ResourceAmounts | None:
    """Returns the difference, or None if `left` is a saturated sum."""
    if _MAX in (left.cpu_millis, left.memory_bytes, left.storage_bytes, left.egress_bps, left.pids):
        return None
    return ResourceAmounts(
        left.cpu_millis - right.cpu_millis,
        left.memory_bytes - right.memory_bytes,
        left.storage_bytes - right.storage_bytes,
        left.egress_bps - right.egress_bps,
        left.pids - right.pids,
    )


def total(amounts: Iterable[ResourceAmounts]) -> ResourceAmounts:
    result = NOTHING
    for amount in amounts:
        result = plus(result, amount)
    return result


def has_negative(amounts: ResourceAmounts) -> bool:
    return (
        amounts.cpu_millis < 0
        or amounts.memory_bytes < 0
        or amounts.storage_bytes < 0
        or amounts.egress_bps < 0
        or amounts.pids < 0
    )


def exceeded(wanted: ResourceAmounts, capacity: ResourceAmounts) -> tuple[str, ...]:
    """Returns the resources for which `wanted` exceeds `capacity`, in order.

    A capacity of zero means none for CPU and memory, and unlimited for all other resources.
    """
    return tuple(
        name
        for name in ACCOUNTED
        if (want := getattr(wanted, name)) > (have := getattr(capacity, name))
        and want
        and (have or name in ALWAYS_LIMITED)
    )


def fragment_of(spec: WorkloadSpec) -> ResourceAmounts:
    """Returns the reservation of one replica. As in Kubernetes, it is the larger of two sums of requests: that of the
    containers and sidecars, and that of one init container and the sidecars that start before it.

    A container that states only a limit requests that limit, except for pids, where a limit guards against a
    runaway process and says nothing about normal use. Egress is reserved as requested.
    """
    running = total(map(requested, spec.containers))
    if not spec.init_containers:
        return running
    sidecars, stages = NOTHING, []
    for container in spec.init_containers:
        stages.append(plus(sidecars, requested(container)))
        if container.sidecar:
            sidecars = stages[-1]
    stages.append(plus(sidecars, running))
    return ResourceAmounts(*(max(getattr(stage, name) for stage in stages) for name in ACCOUNTED))


def requested(container: Container) -> ResourceAmounts:
    """Returns the container's requests, with its limits for those that are unset, except for pids."""
    requests, limits = container.resources.requests, container.resources.limits
    return ResourceAmounts(
        cpu_millis=requests.cpu_millis or limits.cpu_millis,
        memory_bytes=requests.memory_bytes or limits.memory_bytes,
        storage_bytes=requests.storage_bytes or limits.storage_bytes,
        egress_bps=requests.egress_bps or limits.egress_bps,
        pids=requests.pids,
    )


def template_of(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the part of a spec that replicas run. Two specs with equal templates need no replacement of replicas.

    It omits the fields that only the coordinator acts on: the replica count, rollout, priority, disruption, schedule
    and completion, except for whether replicas have an index.
    """
    return replace(
        spec,
        ordinals=spec.ordinals and Ordinals(),
        replicas=0,
        priority=0,
        rollout=Rollout(),
        disruption=Disruption(),
        schedule=None,
        completion=Completion(indexed=True) if is_indexed(spec) else None,
    )


def node_ports_of(spec: ServiceSpec) -> frozenset[tuple[int, str]]:
    """Returns the node ports that a service takes, as (port, protocol)."""
    return frozenset((port.node_port, port.protocol or "TCP") for port in spec.ports if port.node_port)


def host_ports_of(spec: WorkloadSpec) -> frozenset[tuple[int, str]]:
    """Returns the host ports that one replica takes, as (port, protocol)."""
    return frozenset(
        (port.host_port, port.protocol or "TCP")
        for container in running_containers(spec)
        for port in container.ports
        if port.host_port
    )
