"""Finds the workloads that sleep together, and what keeps them awake. Pure."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core import failing
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.network.core.address_owners import has_address
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.workloads.core.records.resources import host_ports_of
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.start_obstacles import missing_configuration
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.coordinator.workloads.core.waking import phase_of
from cloudless.core.model import NodeState, Replica, WorkloadPhase, WorkloadRecord
from cloudless.core.oldest_release import is_outdated
from cloudless.core.service import Service
from cloudless.core.sleep import DORMANT, SLEEP, SLEEP_AFTER, SleepPhase, parse_after_ms
from cloudless.core.spec import Protocol, WorkloadType
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.app.model import App
from cloudless.resources.autoscaler.model import Autoscaler

_CRASHES: Final = 3  # a server may exit once or twice until its database accepts connections


@dataclass(frozen=True, slots=True)
class Group:
    """Holds the workloads that sleep together: those of one app, or a single workload."""

    namespace: str
    records: tuple[WorkloadRecord, ...]
    after_ms: int  # 0: its setting was removed
    services: tuple[Service, ...]
    autoscalers: tuple[Autoscaler, ...]
    obstacle: str  # why it must be awake; empty if it may sleep

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(record.metadata.name for record in self.records)

    @property
    def key(self) -> tuple[str, ...]:
        return self.namespace, *self.names

    @property
    def phases(self) -> set[SleepPhase | None]:
        return set(map(phase_of, self.records))

    @property
    def epoch(self) -> int:
        return max(record.sleep.epoch if record.sleep else 0 for record in self.records)

    def replicas(self, state: State) -> list[Replica]:
        return [replica for name in self.names for replica in _live(state, (self.namespace, name)) if replica.node_id]


def groups_of(state: State, selection: Selection) -> list[Group]:
    """Returns the workloads that may sleep, grouped by app, each group with its first obstacle."""
    scalers = {(key[0], scaler.spec.workload): scaler for key, scaler in state.table(Autoscaler).items()}
    members: defaultdict[tuple[str, str, str], dict[WorkloadKey, int]] = defaultdict(dict)
    for key, record in state.workloads.items():
        if record.sleep is not None or SLEEP_AFTER in record.metadata.annotations or key in scalers:
            after_ms, labels = _after_ms(record, scalers.get(key)), record.metadata.labels
            app = (labels.get(APP) or labels.get(COMPOSE_PROJECT, "")) if after_ms else ""
            if after_ms or phase_of(record):
                members[key[0], app, "" if app else key[1]][key] = after_ms
    if not members:
        return []
    surroundings, found = _Surroundings(state, selection), []
    for (namespace, app, _), times in sorted(members.items()):
        keys = sorted(times)
        records = tuple(state.workloads[key] for key in keys)
        own = tuple(scalers[key] for key in keys if key in scalers)
        obstacle = next(surroundings.obstacles(keys, app), "")
        found.append(Group(namespace, records, max(times.values()), surroundings.services_of(keys), own, obstacle))
    return found


def _after_ms(record: WorkloadRecord, autoscaler: Autoscaler | None) -> int:
    """Returns the idle time after which the workload sleeps, or 0 if it does not."""
    if record.deleting or record.stopped_by not in ((), (SLEEP,)) or (record.stopped_by and record.sleep is None):
        return 0
    if record.spec.type not in (WorkloadType.SERVICE, None):
        return 0
    stated = record.metadata.annotations.get(SLEEP_AFTER)
    return parse_after_ms(stated) if stated else autoscaler.spec.sleep_after_ms if autoscaler else 0


def _live(state: State, key: WorkloadKey) -> list[Replica]:
    """Returns the workload's replicas that are neither stopping nor kept as results."""
    return [replica for replica in state.replicas_of(*key) if not replica.stopping and not is_result(replica)]


class _Surroundings:
    """Indexes one state by workload."""

    def __init__(self, state: State, selection: Selection) -> None:
        """Indexes each workload's services and dependents, and finds a ready node whose agent is too old."""
        self._state, self._selection = state, selection
        selection.follow(state)
        self._services: defaultdict[WorkloadKey, list[Service]] = defaultdict(list)
        for service in state.table(Service).values():
            for key in selection.workloads_of(service):
                self._services[key].append(service)
        self._dependents: defaultdict[WorkloadKey, list[WorkloadKey]] = defaultdict(list)
        for key in sorted(state.near_workloads):
            for need in state.workloads[key].spec.depends_on:
                self._dependents[key[0], need.workload].append(key)
        ready = (node for node in state.nodes.values() if node.state is NodeState.READY)
        self._old_node = min((node.id for node in ready if is_outdated(node.device.agent_version)), default="")

    def services_of(self, keys: Sequence[WorkloadKey]) -> tuple[Service, ...]:
        by_name = {service.metadata.name: service for key in keys for service in self._services[key]}
        return tuple(by_name[name] for name in sorted(by_name))

    def obstacles(self, keys: Sequence[WorkloadKey], app_name: str) -> Iterator[str]:
        """Yields each reason why these workloads may not go to sleep."""
        state = self._state
        if self._old_node:
            yield f"the agent of node {self._old_node} is outdated, so it could not wake there; upgrade it"
        app = state.table(App).get((keys[0][0], app_name))
        if app is not None and app.update is not None and app.update.running is not None:
            yield "its app is being updated"
        for key in keys:
            if host_ports_of(state.workloads[key].spec):
                yield f"a hostPort of {key[1]} cannot wake it; use a service's nodePort"
            for other in self._dependents[key]:
                if other not in keys and not state.workloads[other].stopped_by and _live(state, other):
                    yield f"workload {other[1]} depends on it"
        for service in self.services_of(keys):
            for other in self._selection.workloads_of(service):
                if other not in keys and _live(state, other):
                    yield f"service {service.metadata.name} also selects workload {other[1]}"


def why_unstartable(state: State, group: Group, *, now_ms: int) -> str:
    """Returns why the group could not start after a sleep, or "". Running replicas keep their secrets and config maps,
    but those of a wake-up would wait for them."""
    for record in group.records:
        for obstacle in missing_configuration(state, record, now_ms=now_ms):
            return f"{record.metadata.name} could not start again: {obstacle.message}"
    return ""


def why_unwakeable(state: State, group: Group) -> str:
    """Returns why no connection could wake the available group, or "" if one could."""
    for replica in group.replicas(state):
        if not has_address(state.nodes[replica.node_id], replica):
            return f"{replica.workload} has no network of its own, so its traffic cannot be measured"
    for spec in (service.spec for service in group.services if service.virtual_ip):
        if spec.all_ports or any(port.protocol in (None, Protocol.TCP) for port in spec.ports):
            return ""
    return "nothing could wake it; add a service with a virtual IP and a TCP port"


def why_wake(group: Group) -> str:
    """Returns why the dormant members must wake although no connection waits, or "" if they need not."""
    if not group.after_ms:
        return "it no longer sleeps"
    if group.obstacle:
        return group.obstacle
    for record in group.records:
        if record.sleep is None or record.sleep.phase not in DORMANT:
            return f"workload {record.metadata.name} is awake"
        if record.sleep.generation != record.generation:
            return f"workload {record.metadata.name} has changed"
    return ""


def is_recorded(group: Group, obstacle: str) -> bool:
    """Returns whether each workload's record already has the group's members and this obstacle."""
    sleeps = (record.sleep for record in group.records)
    return all(sleep and (sleep.members, sleep.obstacle) == (group.names, obstacle) for sleep in sleeps)


def why_unavailable(state: State, group: Group) -> str:
    """Returns why the group is not available, or "". It must be, as sleep would hide a failure or interrupt a
    rollout."""
    for record in group.records:
        if (status := workload_status(state, record)).phase is not WorkloadPhase.AVAILABLE:
            return f"{record.metadata.name}: {status.message or 'not ready'}"
    return ""


def start_failure(state: State, group: Group) -> str:
    """Describes a failure to start that is not worth a client's wait, or returns "" if there is none."""
    for replica in failing.failing(state, group.replicas(state)):
        if replica.status.restart_count >= _CRASHES:
            return failing.describe_failure(replica)
    statuses = ((record.metadata.name, workload_status(state, record)) for record in group.records)
    return next((f"{name}: {status.message}" for name, status in statuses if status.failed), "")
