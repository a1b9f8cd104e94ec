"""Implements the resources condition, which checks container requests and limits, and the replica count."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from cloudless.coordinator.access.core.policy.facts import Item
from cloudless.coordinator.access.core.policy.patterns import Patterns
from cloudless.core.policy import ResourceCondition
from cloudless.core.spec import ResourceAmounts, Resources, WorkloadSpec
from cloudless.core.syntax.quantity import format_bitrate, format_bytes, format_cpu

AMOUNTS: Final[Mapping[str, tuple[str, Callable[[int], str]]]] = {
    "cpu": ("cpu_millis", format_cpu),
    "memory": ("memory_bytes", format_bytes),
    "storage": ("storage_bytes", format_bytes),
    "egress": ("egress_bps", format_bitrate),
    "pids": ("pids", str),
}
_NONE: Final = ResourceAmounts()

_Fault = tuple[str, str]


def resources(condition: ResourceCondition) -> Callable[[Item], Sequence[_Fault] | None]:
    """Returns a check for the (name, resources) of each container and for the workload itself. Raises ValueError for an
    unknown resource name."""
    containers = Patterns(condition.containers)
    needed = tuple(
        (side, name, AMOUNTS[_known(name)][0])
        for side, names in (("requests", condition.require_requests), ("limits", condition.require_limits))
        for name in names
    )
    bounds = tuple(
        (side, name, attribute, format_amount, getattr(low, attribute), getattr(high, attribute))
        for side, low, high in (
            ("requests", condition.min_requests, condition.max_requests),
            ("limits", condition.min_limits, condition.max_limits),
        )
        if low != _NONE or high != _NONE
        for name, (attribute, format_amount) in AMOUNTS.items()
        if getattr(low, attribute) or getattr(high, attribute)
    )
    percent, replicas_max = condition.max_limit_percent_of_request, condition.max_replicas

    def judge(item: Item) -> Sequence[_Fault] | None:
        """Returns the faults of a replica count or a container's resources, or None if not selected."""
        if isinstance(item.value, WorkloadSpec):
            return _replicas(item, replicas_max)
        name, stated = item.value
        if not containers.match(name):
            return None
        faults: list[_Fault] = []
        for side, key, attribute in needed:
            if not getattr(getattr(stated, side), attribute):
                faults.append((f"{item.path}.{side}.{key}", f"the container has no {key} {side[:-1]}"))
        for side, key, attribute, format_amount, low, high in bounds:
            amount = getattr(getattr(stated, side), attribute)
            if amount < low and not (side == "limits" and key in _unbounded(stated)):
                message = f"{format_amount(amount) if amount else 'nothing'} is less than {format_amount(low)}"
                faults.append((f"{item.path}.{side}.{key}", message))
            elif high and not 0 < amount <= high:
                found = f"{format_amount(amount)} is more than" if amount else "it is not set; the maximum is"
                faults.append((f"{item.path}.{side}.{key}", f"{found} {format_amount(high)}"))
        if percent:
            faults += _ratio(item.path, stated.requests, stated.limits, percent)
            if "memory" in _unbounded(stated):
                faults.append(
                    (f"{item.path}.limits.memory", f"it is unlimited; the maximum is {percent} % of the request")
                )
        return faults

    return judge


def _unbounded(stated: Resources) -> tuple[str, ...]:
    """Returns the limits that a container has turned off. They count as higher than any amount."""
    amounts = {"memory": stated.limits.memory_bytes, "pids": stated.limits.pids}
    return tuple(key for key, amount in amounts.items() if stated.unlimited and not amount)


def _known(name: str) -> str:
    """Returns the name of a resource, or raises ValueError if it is unknown."""
    if name not in AMOUNTS:
        raise ValueError(f"{name[:40]!r} is not a resource; use one of {', '.join(AMOUNTS)}")
    return name


def _replicas(item: Item, most: int) -> Sequence[_Fault]:
    """Returns a fault if the workload's replicas or parallelism exceed `most`."""
    spec: WorkloadSpec = item.value
    count, path = spec.replicas, item.path
    if spec.completion is not None and spec.completion.parallelism > count:
        count, path = spec.completion.parallelism, "spec.completion.parallelism"
    return ((path, f"{count} replicas are more than {most}"),) if most and count > most else ()


def _ratio(path: str, requests: ResourceAmounts, limits: ResourceAmounts, percent: int) -> list[_Fault]:
    """Checks the limit-to-request ratio where both are set. Requiring a limit is a separate check."""
    faults = []
    for key, (attribute, format_amount) in AMOUNTS.items():
        request, limit = getattr(requests, attribute), getattr(limits, attribute)
        if request and limit * 100 > request * percent:
            message = f"{format_amount(limit)} is more than {percent} % of the request {format_amount(request)}"
            faults.append((f"{path}.limits.{key}", message))
    return faults
