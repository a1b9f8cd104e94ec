"""Assigns the measurements of one node's minute to series. Pure.

The state, not the node, decides where a replica belongs, so a node can report only on its own replicas.
"""

from collections.abc import Callable, Iterator
from typing import Final

from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.usage.model import APP, NODE, REPLICA, WORKLOAD, Series, Values
from cloudless.core.service import Service
from cloudless.core.syntax import labels
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.resources.volume.model import PersistentVolume

_VALUE_MAX: Final = 2**50
_MEASURED: Final = Values._fields[:5]


class Attribution:
    """Assigns one node's samples to series. `former` returns the series of a replica that has left the state, if the
    history knows it."""

    def __init__(self, state: State, node_id: str, former: Callable[[str], Series | None]) -> None:
        self._state = state
        self._node = Series(NODE, "", node_id)
        self._former = former
        self._selection = Selection(state)
        self._targets: dict[tuple[str, str], dict[str, Series]] = {}

    def of(self, sample: pb.UsageSample) -> Iterator[tuple[Series, Values]]:
        """Yields the sample's values by series. A series may occur several times; its values are to be summed."""
        yield self._node, _values(sample.node)
        counted: set[tuple[Series, str]] = set()  # replicas may share a volume
        for measured in sample.replicas:
            series = self._replica(measured.replica_id)
            if series is None or series.node_id != self._node.name:
                continue
            volumes = self._volumes(measured.replica_id)
            for owner in _with_owners(series):
                fresh = [used for name, used in volumes.items() if (owner, name) not in counted]
                counted.update((owner, name) for name in volumes)
                yield owner, _values(measured)._replace(disk_bytes=sum(fresh) if fresh else None)
        node = self._state.nodes.get(self._node.name)
        if node is None or node.labels.get(INGRESS_LABEL) != "true":
            return
        for routed in sample.requests:
            values = Values(requests_per_h=_bounded(routed.requests_per_h), errors_per_h=_bounded(routed.errors_per_h))
            yield self._node, values
            targets = self._targets_of(routed.namespace, routed.service)
            if target := targets.get(routed.endpoint.rpartition(":")[0], targets.get("")):
                yield from ((owner, values) for owner in _with_owners(target))

    def _replica(self, replica_id: str) -> Series | None:
        """Returns a replica's series, from the state or else from the history."""
        replica = self._state.replicas.get(replica_id)
        if replica is None:
            return self._former(replica_id)
        app = self._workload(replica.namespace, replica.workload).app
        return Series(REPLICA, replica.namespace, replica.id, app, replica.workload, replica.node_id)

    def _workload(self, namespace: str, name: str) -> Series:
        """Returns a workload's series, with its app."""
        record = self._state.workloads.get((namespace, name))
        return Series(WORKLOAD, namespace, name, record.metadata.labels.get(labels.APP, "") if record else "")

    def _volumes(self, replica_id: str) -> dict[str, int]:
        """Returns the used bytes of a replica's persistent volumes, by name."""
        replica, volumes = self._state.replicas.get(replica_id), self._state.table(PersistentVolume)
        if replica is None:
            return {}
        found = {mount.volume: volumes.get((replica.namespace, mount.volume)) for mount in replica.volumes}
        return {name: volume.status.used_bytes for name, volume in found.items() if volume is not None}

    def _targets_of(self, namespace: str, name: str) -> dict[str, Series]:
        """Returns the service's replicas by address. "" has the workload that gets all other requests, such as a
        503."""
        if (namespace, name) not in self._targets:
            targets = self._targets[namespace, name] = {}
            service = self._state.table(Service).get((namespace, name))
            for key in self._selection.workloads_of(service) if service is not None else ():
                targets.setdefault("", self._workload(*key))
                for replica in self._state.replicas_of(*key):
                    if replica.status.address and (series := self._replica(replica.id)):
                        targets[replica.status.address] = series
        return self._targets[namespace, name]


def _with_owners(series: Series) -> Iterator[Series]:
    """Yields the series, and those of its workload and its app."""
    yield series
    if series.kind == REPLICA:
        yield Series(WORKLOAD, series.namespace, series.workload, series.app)
    if series.app:
        yield Series(APP, series.namespace, series.app)


def _values(measured: pb.MeasuredUsage) -> Values:
    """Returns the measurements clamped to the valid range, with None for missing ones."""
    return Values._make([*(_bounded(getattr(measured, n)) if measured.HasField(n) else None for n in _MEASURED), 0, 0])


def _bounded(value: int) -> int:
    return max(0, min(value, _VALUE_MAX))
