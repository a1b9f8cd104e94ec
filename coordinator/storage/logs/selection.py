"""Determines which lines a `ReadLogs` call asks for, and which containers on which nodes may have them. It is pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from cloudless.api.v1.replica_log_pb2 import ReadLogsRequest
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.logs.segments import TIME_MS_MAX, Line
from cloudless.coordinator.workloads.core.reconcile.ids import id_prefix
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import WorkloadSpec, WorkloadType, all_containers
from cloudless.core.syntax.labels import APP, is_dns_label
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.app.model import App

TAIL_LINES_MAX: Final = 10_000
CONTAINS_MAX: Final = 256
_FINITE: Final = (WorkloadType.JOB, WorkloadType.CRON)
_ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED, ReplicaPhase.LOST)


class Log(NamedTuple):
    """Identifies the log of one container on its node."""

    workload: str
    replica_id: str
    container: str
    node_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    namespace: str
    app: str = ""
    workload: str = ""
    replica_id: str = ""
    container: str = ""
    since_ms: int = 0
    until_ms: int = TIME_MS_MAX + 1
    contains: str = ""  # case-folded

    def records(self, state: State) -> list[WorkloadRecord]:
        """Returns the workloads in the namespace that match the selected workload and app."""
        if self.workload:
            found = [state.workloads.get((self.namespace, self.workload))]
        else:
            found = [record for key, record in state.workloads.items() if key[0] == self.namespace]
        return [record for record in found if record is not None and self.app in ("", record.metadata.labels.get(APP))]

    def workloads(self, state: State) -> frozenset[str]:
        """Returns the names of the selected workloads. One that is named alone counts even if it is deleted."""
        if self.workload and not self.app:
            return frozenset({self.workload})
        return frozenset(record.metadata.name for record in self.records(state))

    def matching(self, lines: Iterable[Line], workloads: frozenset[str]) -> list[Line]:
        """Returns the lines of these workloads that match the time range, replica, container and text."""
        return [
            line
            for line in lines
            if line.workload in workloads
            and line.namespace == self.namespace
            and self.since_ms <= line.time_ms < self.until_ms
            and self.replica_id in ("", line.replica)
            and self.container in ("", line.container)
            and (not self.contains or self.contains in line.text.casefold())
        ]

    def logs(self, state: State) -> list[Log]:
        """Returns the selected logs of the replicas in the state: those that have not ended first, then the newest."""
        replicas = sorted(self._replicas(state), key=lambda r: (r.status.phase in _ENDED, -r.created_at_ms, r.id))
        return [
            Log(replica.workload, replica.id, container, replica.node_id)
            for replica in replicas
            for container in (self._containers(state.spec_of(replica)) if replica.node_id else ())
        ]

    def former_logs(self, state: State) -> list[Log]:
        """Returns the logs of deleted replicas, newest first. Only events name them, and their nodes keep the logs for
        a while."""
        specs = {record.metadata.name: record.spec for record in self.records(state)}
        names, nodes = {id_prefix(name): name for name in sorted(specs)}, dict[str, str]()
        for event in state.events.newest_first():
            own = event.namespace == self.namespace and event.resource.startswith("replica/")
            if own and (node_id := event.metadata.get("node", "")) in state.nodes:
                nodes.setdefault(event.resource.removeprefix("replica/"), node_id)
        return [
            Log(name, replica_id, container, node_id)
            for replica_id, node_id in nodes.items()
            if replica_id not in state.replicas and self.replica_id in ("", replica_id)
            if (name := _workload_of(replica_id, names))
            for container in self._containers(specs[name])
        ]

    def may_grow(self, state: State) -> bool:
        """Returns whether a selected replica runs or will run. A job and the runs of a cron end."""
        if not self.replica_id and (self.app or any(record.spec.type not in _FINITE for record in self.records(state))):
            return not self.app or (self.namespace, self.app) in state.table(App)
        return any(replica.status.phase not in _ENDED for replica in self._replicas(state))

    def _replicas(self, state: State) -> Iterator[Replica]:
        for name in self.workloads(state):
            yield from (
                replica for replica in state.replicas_of(self.namespace, name) if self.replica_id in ("", replica.id)
            )

    def _containers(self, spec: WorkloadSpec | None) -> list[str]:
        """Returns the names of the spec's containers that the selection includes."""
        return [
            container.name
            for container in (all_containers(spec) if spec else ())
            if self.container in ("", container.name)
        ]


def _workload_of(replica_id: str, by_prefix: Mapping[str, str]) -> str:
    """Returns the workload of a replica id, which is WORKLOAD-SUFFIX or WORKLOAD-ORDINAL-SUFFIX; empty if unknown."""
    prefix = replica_id.rpartition("-")[0]
    name, _, ordinal = prefix.rpartition("-")
    return by_prefix.get(prefix) or (by_prefix.get(name, "") if ordinal.isdigit() else "")


def is_running(state: State, replica_id: str) -> bool:
    """Returns whether the replica exists and has not ended, even if it has not started yet."""
    return (replica := state.replicas.get(replica_id)) is not None and replica.status.phase not in _ENDED


def selection_of(state: State, namespace: str, request: ReadLogsRequest) -> Selection:
    """Validates a `ReadLogs` request and returns its selection. Raises InvalidArgument, NotFound."""
    names = (namespace, request.app, request.workload, request.replica_id, request.container)
    for valid, rule in (
        (any(names[1:4]), "name an app, a workload or a replica"),
        (all(is_dns_label(name) for name in names if name), "names have lower-case letters, digits and hyphens"),
        (0 <= request.tail_lines <= TAIL_LINES_MAX, f"the tail must have 0 to {TAIL_LINES_MAX} lines"),
        (len(request.contains) <= CONTAINS_MAX, f"the text to find may have {CONTAINS_MAX} characters"),
        (0 <= request.since_time_ms <= TIME_MS_MAX and request.until_time_ms >= 0, "times are in ms since 1970"),
        (not 0 < request.until_time_ms <= request.since_time_ms, "the end time must be after the start time"),
        (not (request.follow and request.until_time_ms), "logs with an end time cannot be followed"),
    ):
        if not valid:
            raise InvalidArgument(rule, reason="BadLogsRequest")
    if request.app and (namespace, request.app) not in state.table(App):
        remedy = f"`cloudlessctl get apps -n {namespace}` lists them"
        raise NotFound(f"app {namespace}/{request.app} does not exist", reason="AppNotFound", remedy=remedy)
    workload = request.workload
    if request.replica_id and not workload:
        known = {id_prefix(name): name for space, name in state.workloads if space == namespace}
        workload = _workload_of(request.replica_id, known) or request.replica_id.rsplit("-", 1)[0]
        if (replica := state.replicas.get(request.replica_id)) is not None and replica.namespace == namespace:
            workload = replica.workload
    return Selection(
        namespace=namespace,
        app=request.app,
        workload=workload,
        replica_id=request.replica_id,
        container=request.container,
        since_ms=request.since_time_ms,
        until_ms=request.until_time_ms or TIME_MS_MAX + 1,
        contains=request.contains.casefold(),
    )
