"""Refuses a log entry that raises a namespace's use above a quota.

The check compares the states before and after the entry, so it covers every command, including those of new kinds.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.coordinator.access.core.quotas import usage
from cloudless.coordinator.access.core.quotas.limits import Limit, any_quota, excess, limits_of
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import all_containers
from cloudless.errors import FailedPrecondition
from cloudless.resources.quota import model

REASON: Final = "QuotaExceeded"
# These commands record facts, so they must not be refused as a whole. Each checks its own placements or growth.
_EXEMPT: Final = (commands.ApplyPlan, commands.ReportVolumes, commands.ReportReplicas, commands.RemoveNode)
_LIMIT_FIELDS: Final = {model.CPU_LIMITS: "cpu_millis", model.MEMORY_LIMITS: "memory_bytes"}


def check_quotas(before: State, t: Transition, command: commands.Command) -> None:
    """Raises FailedPrecondition (QuotaExceeded, QuotaNeedsLimit) if `command`, which `t` has applied to `before`,
    violates a quota."""
    if not any_quota(before) or isinstance(command, _EXEMPT):
        return
    by_namespace: dict[str, list[Change]] = {}
    for change in t.changes:
        if (
            not change.deleted
            and not change.metadata_only
            and (change.kind in model.COUNTED or change.kind == "workload")
        ):
            by_namespace.setdefault(change.namespace, []).append(change)
    for namespace, changes in by_namespace.items():
        limits = limits_of(before, namespace)
        request = _request(before, t.state, changes, limits) if limits else Counter()
        raised = [name for name in limits if request[name] > 0]
        if raised and (why := excess(limits, used=usage.namespace_use(before, namespace, raised), request=request)):
            raise FailedPrecondition(
                f"{changes[0].kind} {namespace}/{changes[0].key} {why}",
                reason=REASON,
                remedy="request less, free some, or ask an administrator to raise the quota; "
                f"see `cloudlessctl get quotas -n {namespace}`",
            )


def affordable_replicas(state: State, record: WorkloadRecord, wanted: int) -> tuple[int, str]:
    """Returns the highest replica count up to `wanted` that the quotas allow, and the reason if it is lower."""
    namespace, present = record.metadata.namespace, record.spec.replicas
    limits = limits_of(state, namespace) if wanted > present else {}
    if not limits:
        return wanted, ""
    used, own = usage.namespace_use(state, namespace, limits), usage.workload_use(state, record)

    def obstacle(count: int) -> str:
        """Returns why the quotas forbid `count` replicas; empty if they allow them."""
        scaled = replace(record, spec=replace(record.spec, replicas=count))
        return excess(limits, used=used, request=usage.workload_use(state, scaled) - own)

    more = bisect_left(range(present + 1, wanted + 1), True, key=lambda count: bool(obstacle(count)))
    return present + more, obstacle(wanted)


def _request(before: State, after: State, changes: Sequence[Change], limits: Mapping[str, Limit]) -> usage.Use:
    """Returns the net use that the changes add. Raises FailedPrecondition if a container lacks a required limit."""
    request: usage.Use = Counter()
    record_types = {contents.table.kind: contents.table.record for contents in after.tables.values()}
    for change in changes:
        key = (change.namespace, change.key)
        if change.kind == "workload":
            old, new = before.workloads.get(key), after.workloads[key]
            _check_stated_limits(old, new, limits)
            request.update(usage.workload_use(after, new))
            request.subtract(usage.workload_use(before, old) if old else {})
        else:
            request.update(usage.record_use(change.kind, after.table(record_types[change.kind]).get(key)))
            request.subtract(usage.record_use(change.kind, before.table(record_types[change.kind]).get(key)))
    return request


def _check_stated_limits(old: WorkloadRecord | None, new: WorkloadRecord, limits: Mapping[str, Limit]) -> None:
    """Raises FailedPrecondition if a container lacks a limit that a quota restricts, and so would evade the quota.
    Containers that predate the quota are exempt."""
    for name, field in _LIMIT_FIELDS.items():
        if name in limits and (
            lacking := sorted(_containers_without_limit(new, field) - _containers_without_limit(old, field))
        ):
            raise FailedPrecondition(
                f"quota {limits[name].quota} limits {name}, and container {lacking[0]} of workload "
                f"{new.metadata.namespace}/{new.metadata.name} has no such limit",
                reason="QuotaNeedsLimit",
                remedy=f"set its resources.{name}",
            )


def _containers_without_limit(record: WorkloadRecord | None, field: str) -> set[str]:
    containers = all_containers(record.spec) if record else ()
    return {container.name for container in containers if not getattr(container.resources.limits, field)}
