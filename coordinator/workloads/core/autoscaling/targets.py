"""Relates autoscalers to the workloads that they scale."""

from collections.abc import Mapping, Sequence

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.core.table import Key
from cloudless.core.model import WorkloadRecord
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec, WorkloadType
from cloudless.resources.autoscaler.model import Autoscaler


@remembered  # called for each write of a workload
def _by_workload(autoscalers: Map[Key, Autoscaler]) -> Mapping[WorkloadKey, Sequence[str]]:
    """Returns the sorted names of the autoscalers that target each workload."""
    found: dict[WorkloadKey, list[str]] = {}
    for namespace, name in sorted(autoscalers):
        found.setdefault((namespace, autoscalers[namespace, name].spec.workload), []).append(name)
    return found


def autoscalers_of(state: State, key: WorkloadKey) -> Sequence[str]:
    """Returns the sorted names of the autoscalers that target the workload."""
    autoscalers = state.table(Autoscaler)
    return _by_workload(autoscalers).get(key, ()) if autoscalers else ()


def why_inactive(state: State, autoscaler: Autoscaler) -> str:
    """Returns why the autoscaler has nothing to measure or decide, or "" if it is active."""
    name = autoscaler.spec.workload
    key = autoscaler.metadata.namespace, name
    record = state.workloads.get(key)
    if record is None or record.deleting:
        return f"workload {name} does not exist"
    if record.spec.type not in (WorkloadType.SERVICE, None):
        return f"workload {name} is not of type service"
    if other := next((rival for rival in autoscalers_of(state, key) if rival != autoscaler.metadata.name), ""):
        return f"inactive while autoscaler {other} also targets workload {name}; delete one of them"
    if record.stopped_by:
        return f"inactive while workload {name} {'sleeps' if record.sleep else 'is stopped'}"
    return "" if record.spec.replicas else f"inactive while workload {name} is scaled to 0"


def with_autoscaled_count(state: State, stored: WorkloadRecord, spec: WorkloadSpec) -> WorkloadSpec:
    """Returns `spec` with the replica count that an autoscaler has set. If the stored count or the manifest's count is
    0, the user is starting or stopping the workload, so the manifest's count applies."""
    if not autoscalers_of(state, (stored.metadata.namespace, stored.metadata.name)):
        return spec
    if spec.type is not WorkloadType.SERVICE or spec.replicas <= 0 or not stored.spec.replicas or stored.deleting:
        return spec
    return replace(spec, replicas=max(stored.spec.replicas, spec.rollout.min_available))
