"""Decides which volumes nobody but a failed revision can have written since its restore point."""

from collections.abc import Collection, Iterable
from typing import Final

from cloudless.changes.backends import services_of
from cloudless.changes.ways import ways_of
from cloudless.coordinator.apps.updates import health, volumes
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.spec import DependencyCondition, WorkloadType
from cloudless.resources.app.updates import AppUpdateVolume
from cloudless.resources.service.networks import app_of

ASKED_MAX: Final = 64  # replicas


def changed(draft: Draft) -> list[WorkloadRecord]:
    """Returns the workloads that have a generation of the app's current revision."""
    since_ms = draft.app.current.created_at_ms
    return [record for record in draft.records.values() if record.history[-1].created_at_ms >= since_ms]


def to_ask(draft: Draft) -> list[Replica]:
    """Returns the replicas of which `Visitors` needs to know whether they have accepted a connection."""
    return [replica for record in changed(draft) for replica in _started(draft, record)][:ASKED_MAX]


def _started(draft: Draft, record: WorkloadRecord) -> list[Replica]:
    return [
        replica
        for replica in health.replicas_of(draft.state, [record])
        if replica.generation == record.generation
        and (replica.attempt or any(each.started_at_ms or each.restart_count for each in replica.status.containers))
    ]


class Visitors:
    """Judges the app's current revision. `unvisited`: the replicas that are known to have accepted no connection."""

    def __init__(self, draft: Draft, unvisited: Collection[str]) -> None:
        self._draft, self._unvisited = draft, unvisited
        self._changed = {record.metadata.name: record for record in changed(draft)}
        self._has_run = {name for name, record in self._changed.items() if _started(draft, record) or record.runs}
        self._backends = self._needed_by(self._changed.values())

    def untouched(self, points: Iterable[AppUpdateVolume]) -> list[AppUpdateVolume]:
        """Returns the volumes that the revision may have changed, and that no client has."""
        return [point for point in points if self._is_untouched(point)]

    def _is_untouched(self, point: AppUpdateVolume) -> bool:
        draft, snapshot = self._draft, self._draft.snapshot(point.before)
        at_rest = snapshot.metadata.annotations.get(volumes.AT_REST, "").split() if snapshot else []
        taken_ms = snapshot.created_at_ms if snapshot else 0
        users = mounts.users(draft.state, draft.namespace, point.name)
        writers = [user for user in users if volumes.written_by(draft.state, draft.namespace, [user])]
        if all(self._has_served_nobody(writer, at_rest) for writer in writers):
            return any(writer.metadata.name in self._has_run for writer in writers)
        # A migration reaches the data through a database, whose other clients the whole app must account for.
        return bool(self._has_run) and all(
            self._has_served_nobody(record, at_rest) or self._is_backend(record) or self._was_idle(record, taken_ms)
            for record in draft.records.values()
        )

    def _has_served_nobody(self, record: WorkloadRecord, at_rest: Collection[str]) -> bool:
        """Returns whether the old version had stopped before the snapshot, and the new one has had no client."""
        if record.metadata.name not in self._changed or record.metadata.name not in at_rest:
            return False
        if record.spec.type in RUN_TYPES:
            return record.spec.type is WorkloadType.JOB or not record.runs
        if self._is_awaited(record):
            return True
        if record.updated_at_ms > self._draft.app.current.created_at_ms:  # a restart has replaced its replicas
            return False
        return all(self._is_first_and_unvisited(replica) for replica in _started(self._draft, record))

    def _is_first_and_unvisited(self, replica: Replica) -> bool:
        """The count of connections begins again with another replica, and after a reboot."""
        node = self._draft.state.nodes.get(replica.node_id)
        has_stayed = node is not None and node.state_since_ms <= replica.created_at_ms
        return replica.id in self._unvisited and has_stayed and not replica.attempt

    def _is_awaited(self, record: WorkloadRecord) -> bool:
        needs = (need for peer in self._draft.records.values() for need in peer.spec.depends_on)
        return any(
            (need.workload, need.condition) == (record.metadata.name, DependencyCondition.COMPLETED) for need in needs
        )

    def _is_backend(self, record: WorkloadRecord) -> bool:
        """Returns whether the revision depends on the workload, and only the app itself can connect to it."""
        return record.metadata.name in self._backends and not self._is_open(record)

    def _was_idle(self, record: WorkloadRecord, since_ms: int) -> bool:
        """Returns whether the workload has not run since that time."""
        if record.stopped_by:
            return record.updated_at_ms < since_ms and not health.still_running(self._draft.state, [record])
        replicas = health.replicas_of(self._draft.state, [record])
        has_rested = all(replica.finished and replica.phase_since_ms < since_ms for replica in replicas)
        return has_rested and all(0 < run.finished_at_ms < since_ms for run in record.runs)

    def _needed_by(self, records: Iterable[WorkloadRecord]) -> set[str]:
        """Returns the app's workloads that these depend on, directly or not."""
        found, unread = set[str](), list(records)
        while unread:
            new = {need.workload for need in unread.pop().spec.depends_on} & self._draft.records.keys() - found
            found |= new
            unread += (self._draft.records[name] for name in new)
        return found

    def _is_open(self, record: WorkloadRecord) -> bool:
        """Returns whether a route, a port, a shared network or a neighbour in the namespace leads to the workload."""
        draft, stored = self._draft, StoredState(self._draft.state)
        workload = stored.get(("Workload", draft.namespace, record.metadata.name))
        if workload is None or any(ways_of(workload, stored.get)):
            return True
        for service in services_of(stored, workload):
            is_routed = any(stored.linked("Ingress", draft.namespace, ("Service", service.metadata.name)))
            networks = service.spec.in_app.networks if service.spec.in_app else ()
            if is_routed or any(ways_of(service, stored.get)) or any(network.external for network in networks):
                return True
        neighbours = (
            other
            for (namespace, name), other in draft.state.workloads.items()
            if namespace == draft.namespace and name not in draft.records and not other.stopped_by
        )
        # Only Compose apps are kept apart from each other.
        return any(not (app_of(record.metadata) and app_of(other.metadata)) for other in neighbours)
