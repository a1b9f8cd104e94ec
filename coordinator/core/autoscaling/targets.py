"""Relates autoscalers to the workloads that they scale."""

from __future__ import annotations

from collections.abc import Mapping

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.core.table import Key
from cloudless.core.model import WorkloadRecord
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec, WorkloadType
from cloudless.resources.autoscaler.model import Autoscaler


@remembered  # asked for each write of a workload
def _by_workload(autoscalers: Map[Key, Autoscaler]) -> Mapping[WorkloadKey, Autoscaler]:
    return {(namespace, each.spec.workload): each for (namespace, _), each in autoscalers.items()}


def autoscaler_of(state: State, key: WorkloadKey) -> Autoscaler | None:
    autoscalers = state.table(Autoscaler)
    return _by_workload(autoscalers).get(key) if autoscalers else None


def with_autoscaled_count(state: State, stored: WorkloadRecord, spec: WorkloadSpec) -> WorkloadSpec:
    """A manifest's spec with the count that an autoscaler has set. A count of 0, on either side, is a user's decision
    to stop the workload or to start it again, and the manifest's count then applies."""
    if autoscaler_of(state, (stored.metadata.namespace, stored.metadata.name)) is None:
        return spec
    if spec.type is not WorkloadType.SERVICE or spec.replicas <= 0 or not stored.spec.replicas or stored.deleting:
        return spec
    return replace(spec, replicas=max(stored.spec.replicas, spec.rollout.min_available))
