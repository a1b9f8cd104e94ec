"""Turns the present problems into candidates for alerts, and finds the absent nodes that explain each.

An explanation only groups or delays a problem. One that outlasts the absence is sent when the node is back.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.notifications.core.alert import Alert
from cloudless.coordinator.volumes.core.standbys import standbys_of
from cloudless.coordinator.workloads.core.scheduler.eligibility import matching_nodes
from cloudless.core.service import Service
from cloudless.core.syntax.labels import APP
from cloudless.problems import sleep
from cloudless.problems.messages import CAUSE_CHARACTERS_MAX
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.ingress.matching import routes_of
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.volume.model import PersistentVolume

WAKING_MS: Final = 30 * 60_000  # for replicas to start and copies to catch up after a sleep
SUSPECTED_MS: Final = 3_600_000  # for which a lost or overdue node explains a problem that names no node
# A workload that is down goes through several of these, and is one alert.
_DOWN: Final = frozenset({"CrashLoop", "Unhealthy", "CannotStart", "Failed", "RolloutFailed", "Pending", "Degraded"})
_IN_APPS: Final[Mapping[str, type]] = {"service": Service, "ingress": Ingress, "volume": PersistentVolume}


@dataclass(frozen=True, slots=True)
class Candidate:
    alert: Alert
    nodes: tuple[str, ...] = ()  # the absent or waking nodes that explain it


@dataclass(frozen=True, slots=True)
class Observation:
    candidates: Mapping[str, Candidate]  # by id, worst first
    sleeping: frozenset[str] = frozenset()  # the nodes that are asleep or waking
    # The kind and name of each node and coordinator that cannot report, and whose problems are therefore unknown.
    unheard: frozenset[tuple[str, str]] = frozenset()
    complete: bool = True  # False: a list could not be read, so a missing problem may still exist


def observe(state: State, facts: Facts, problems: Sequence[Problem], *, complete: bool = True) -> Observation:
    """Returns the problems as candidates for alerts, each with the absent nodes that explain it."""
    absences = _Absences(state, facts)
    candidates: dict[str, Candidate] = {}
    for problem in problems:
        if problem.reason != "Pressure" or problem.name not in absences.discharging:
            explain = _EXPLANATIONS.get((problem.kind, problem.reason)) if absences.all else None
            alert = alert_of(state, problem)
            candidates[alert.id] = Candidate(alert, tuple(sorted(explain(absences, problem))) if explain else ())
    answering = {status.coordinator_id for status in facts.coordinators}
    silent = [record.id for record in state.coordinators.values() if not record.removed and record.id not in answering]
    unheard = {(kind, name) for name in silent for kind in ("coordinator", "backup")}
    unheard |= {("node", name) for name in absences.absent}
    return Observation(candidates, absences.sleeping, frozenset(unheard), complete)


def alert_of(state: State, problem: Problem) -> Alert:
    """Converts a problem to an alert with its app; a workload's ways of being down share one id."""
    kind, key = problem.kind, (problem.namespace, problem.name)
    record: Any = state.workloads.get(key) if kind == "workload" else None
    if kind in _IN_APPS:
        record = state.table(_IN_APPS[kind]).get(key)
    return Alert(
        id="/".join((kind, *key, "Down")) if kind == "workload" and problem.reason in _DOWN else problem.id,
        # An unreachable node is a warning until it is lost, and that step must not be a second message.
        severity=(Severity.ERROR if (kind, problem.reason) == ("node", "NotReady") else problem.severity).value,
        kind=kind,
        namespace=problem.namespace,
        name=problem.name,
        reason=problem.reason,
        cause=(problem.cause if problem.title in problem.cause else f"{problem.title}: {problem.cause}")[
            :CAUSE_CHARACTERS_MAX
        ],
        next_step=problem.next_step[:CAUSE_CHARACTERS_MAX],
        app=record.metadata.labels.get(APP, "") if record is not None else "",
    )


def can_follow_absence(alert: Alert) -> bool:
    """Returns whether an absent node can explain alerts of this kind and reason."""
    return (alert.kind, alert.reason) in _EXPLANATIONS


class _Absences:
    def __init__(self, state: State, facts: Facts) -> None:
        self._state, self._selection = state, Selection(state)
        now_ms, views = facts.now_ms, facts.nodes or ()
        nodes = [view.node for view in views]
        self.absent = {node.id for node in nodes if sleep.is_absent(node)}
        changed = [node for node in nodes if now_ms - node.state_since_ms < WAKING_MS]
        # A node's first state is no return.
        returned = [node for node in changed if node.state_since_ms > node.reliability.first_ready_at_ms > 0]
        self.sleeping = frozenset(
            {node.id for node in nodes if sleep.is_asleep(node, now_ms)}
            | {node.id for node in returned if node.id not in self.absent and sleep.sleeps(node, now_ms)}
        )
        self.discharging = {
            view.node.id for view in views if view.usage.pressure == ["battery"] and sleep.sleeps(view.node, now_ms)
        }
        self.all = self.absent | self.sleeping
        recent = {
            node.id
            for node in nodes
            if now_ms - node.state_since_ms < SUSPECTED_MS or sleep.is_asleep(node, now_ms - SUSPECTED_MS)
        }
        self._suspected = self.sleeping | (self.absent & recent)

    def suspected(self, _: Problem) -> Iterable[str]:
        """Returns the sleeping and recently absent nodes, which may explain any problem."""
        return self._suspected

    def named(self, problem: Problem) -> Iterable[str]:
        """Returns the absent or sleeping nodes that the problem's cause names."""
        return self.all.intersection(re.findall(r"[\w-]+(?:\.[\w-]+)*", problem.cause))

    def of_workload(self, problem: Problem) -> Iterable[str]:
        """Returns the absent or sleeping nodes that explain a workload's problem."""
        return self._of_workload((problem.namespace, problem.name))

    def _of_workload(self, key: tuple[str, str]) -> set[str]:
        """Returns the absent or sleeping nodes that hold the workload's replicas, or would fit a pending one."""
        record = self._state.workloads.get(key)
        replicas = [replica for replica in self._state.replicas_of(*key) if not replica.finished]
        placed = {replica.node_id for replica in replicas if not replica.stopping}
        # A replaced replica can stay on a lost node indefinitely, and explains nothing by then.
        found = (placed & self.all) | self._suspected.intersection(replica.node_id for replica in replicas)
        if record is not None and "" in placed and self._suspected:
            found |= self._suspected.intersection(matching_nodes(self._state, record.metadata, record.spec))
        return found

    def of_backends(self, problem: Problem) -> Iterable[str]:
        """Returns the absent or sleeping nodes of the workloads behind an ingress."""
        ingress = self._state.table(Ingress).get((problem.namespace, problem.name))
        names = {route.service for route in routes_of(ingress.spec)} if ingress else set()
        services = filter(None, (self._state.table(Service).get((problem.namespace, name)) for name in names))
        keys = {key for service in services for key in self._selection.workloads_of(service)}
        return {node for key in keys for node in self._of_workload(key)}

    def of_volume(self, problem: Problem) -> Iterable[str]:
        """Returns the volume's node, if it is absent or sleeping."""
        volume = self._state.table(PersistentVolume).get((problem.namespace, problem.name))
        return self.all & {volume.status.node_id} if volume else ()

    def of_standby(self, problem: Problem) -> Iterable[str]:
        """Returns the absent or sleeping nodes of a volume and its standbys; without a standby, all suspected ones
        too."""
        volume = self._state.table(PersistentVolume).get((problem.namespace, problem.name))
        standbys = standbys_of(self._state, volume) if volume else []
        there = self.all & {standby.status.node_id for standby in standbys} if standbys else self._suspected
        return {*self.of_volume(problem), *there}

    def of_holder(self, problem: Problem) -> Iterable[str]:
        """Returns the holder that the problem names, if it is absent or sleeping."""
        return self.all & {problem.name}

    def of_coordinator(self, problem: Problem) -> Iterable[str]:
        """Returns the absent or sleeping node on the coordinator's machine, if any."""
        record = self._state.coordinators.get(problem.name)
        host = record.member_address.rpartition(":")[0].strip("[]") if record else ""
        nodes = filter(None, map(self._state.nodes.get, self.all))
        return {node.id for node in nodes if host and host in (node.device.hostname, *node.device.addresses)}


_EXPLANATIONS: Final[Mapping[tuple[str, str], Callable[[_Absences, Problem], Iterable[str]]]] = {
    (kind, reason): explain
    for explain, kind, reasons in (
        (_Absences.of_workload, "workload", "Pending Degraded RunsSkipped"),
        (_Absences.of_backends, "ingress", "NoReadyReplica"),
        (_Absences.named, "ingress", "NodeNotReady NodeSilent NotApplied"),
        (_Absences.named, "service", "NodePortClosed"),
        (_Absences.suspected, "service", "NoNodeForPort"),
        (_Absences.of_volume, "volume", "NodeAbsent SnapshotSkipped"),
        (_Absences.suspected, "volume", "SnapshotPending"),  # the absent node may be the snapshot's holder
        (_Absences.of_standby, "volume", "StandbyBehind"),
        (_Absences.suspected, "bucket", "Unavailable Degraded SnapshotOverdue"),
        (_Absences.of_holder, "storage", "HolderGone HolderUnreachable"),
        (_Absences.suspected, "storage", "NoHolders"),
        (_Absences.suspected, "backup", "Outdated NoRemoteCopy RecoveryCopyBehind"),
        (_Absences.named, "backup", "RecoveryCopyFailing"),
        (_Absences.suspected, "nodes", "NoneReady"),
        (_Absences.named, "workflow", "ImageLost"),
        (_Absences.suspected, "workflow", "ImageAtRisk"),
        (_Absences.named, "agents", "VersionSkew"),
        (_Absences.named, "coordinator", "AddressChanged"),
        (_Absences.of_coordinator, "coordinator", "Silent"),
    )
    for reason in reasons.split()
}
