"""Finds a namespace's limits, and explains why a request exceeds them."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.core.remembered import remembered
from cloudless.resources.quota.model import (
    BUCKET_STORAGE,
    COUNTED,
    RESOURCES,
    RUNS,
    SNAPSHOT_STORAGE,
    STORAGE,
    WORKLOADS,
    Quota,
    format_amount,
    parse_amount,
)

KIND: Final = "quota"  # the kind in changes and placement rejections


class Limit(NamedTuple):
    amount: int
    quota: str  # the quota's namespace/name


def any_quota(state: State) -> bool:
    return Quota in state.tables


def limits_of(state: State, namespace: str) -> Mapping[str, Limit]:
    """Returns the lowest limit of each resource among the namespace's quotas."""
    return _limits_by_namespace(state.table(Quota)).get(namespace, {})


@remembered  # called for each stored object and each started run
def _limits_by_namespace(quotas: Map[Key, Quota]) -> dict[str, dict[str, Limit]]:
    """Returns the lowest limit of each resource in each namespace, with the quota that sets it."""
    found: dict[str, dict[str, Limit]] = {}
    for key, quota in quotas.items():
        lowest = found.setdefault(key[0], {})
        for name, text in quota.spec.hard.items():
            if name in RESOURCES:
                limit = Limit(parse_amount(name, text), "/".join(key))
                lowest[name] = min(limit, lowest.get(name, limit))
    return found


def excess(limits: Mapping[str, Limit], *, used: Mapping[str, int], request: Mapping[str, int]) -> str:
    """Names each limit that the request exceeds; empty if there is none. A request that adds nothing never exceeds a
    limit."""
    return "; ".join(
        f"exceeds quota {limit.quota} for {name}: requested {format_amount(name, request[name])}, "
        f"used {format_amount(name, used.get(name, 0))}, limited to {format_amount(name, limit.amount)}"
        for name, limit in sorted(limits.items())
        if request.get(name, 0) > 0 and used.get(name, 0) + request[name] > limit.amount
    )


def _excess_of(state: State, namespace: str, request: Mapping[str, int]) -> str:
    """Names the limits that the request exceeds on top of the namespace's current use; empty if none."""
    limits = {name: limit for name, limit in limits_of(state, namespace).items() if request.get(name, 0) > 0}
    return excess(limits, used=namespace_use(state, namespace, limits), request=request) if limits else ""


def storage_excess(state: State, namespace: str, *, more_bytes: int, more_volumes: int = 0) -> str:
    """Names the limits exceeded by volumes that are created or grow without a user's write; empty if none."""
    return _excess_of(state, namespace, {STORAGE: more_bytes, COUNTED["volume"]: more_volumes})


def bucket_excess(state: State, namespace: str, *, more_bytes: int) -> str:
    """Names the limit that `more_bytes` in the namespace's buckets would exceed; empty if none."""
    return _excess_of(state, namespace, {BUCKET_STORAGE: more_bytes})


def snapshot_excess(state: State, namespace: str, *, more_bytes: int) -> str:
    """Names the limit that `more_bytes` of the namespace's snapshots would exceed; empty if none."""
    return _excess_of(state, namespace, {SNAPSHOT_STORAGE: more_bytes})


def runs_limit(state: State, namespace: str) -> Limit | None:
    return limits_of(state, namespace).get(RUNS)


def run_excess(limit: Limit, *, live: int) -> str:
    """Returns a message if one more run beside the `live` ones exceeds the limit, else an empty string."""
    return excess({RUNS: limit}, used={RUNS: live}, request={RUNS: 1})


def count_excess(state: State, namespace: str, kind: str) -> str:
    """Names the limit exceeded by one more record that is created without a user's write; empty if none."""
    why = _excess_of(state, namespace, {COUNTED[kind]: 1})
    return why and f"it {why}"


def storage_left(state: State, namespace: str) -> int | None:
    """Returns the bytes by which the namespace's volumes may grow, or None if no quota limits them."""
    limit = limits_of(state, namespace).get(STORAGE)
    return None if limit is None else max(0, limit.amount - namespace_use(state, namespace, (STORAGE,))[STORAGE])


def workloads_left(state: State, namespace: str) -> int | None:
    """Returns how many more workloads the namespace may have, or None if no quota limits them."""
    limit = limits_of(state, namespace).get(WORKLOADS)
    return None if limit is None else limit.amount - sum(key[0] == namespace for key in state.workloads)
