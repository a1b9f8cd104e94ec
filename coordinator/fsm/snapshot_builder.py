"""Builds a state from all objects of a snapshot at once, which is faster than calling `State.with_*` for each.
`State.validate` checks that both ways produce the same indexes.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.dedup_cache import DedupCache
from cloudless.coordinator.core.link_index import LinkIndex
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import (
    EVENTS_MAX,
    NEVER_MS,
    RESULTS_MAX,
    State,
    Touched,
    WorkloadKey,
    awaits_other_workloads,
    is_preempted,
)
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.model import Coordinator, Event, JoinToken, Node, Replica, User, WorkloadRecord
from cloudless.core.overlay.subnets import blocks, group_of, is_full
from cloudless.core.spec import ResourceAmounts, WorkloadType


class StateBuilder:
    """Builds a state from its objects. Add every object once, then call `finish`."""

    def __init__(self) -> None:
        self._nodes = Map[str, Node]().mutate()
        self._workloads = Map[WorkloadKey, WorkloadRecord]().mutate()
        self._replicas = Map[str, Replica]().mutate()
        self._tokens = Map[str, JoinToken]().mutate()
        self._users = Map[str, User]().mutate()
        self._coordinators = Map[str, Coordinator]().mutate()
        self._results = DedupCache(BoundedLog(RESULTS_MAX))
        self._records: dict[Table[Any], Any] = {}  # a mutation of each table's Map
        self._epochs: dict[Table[Any], int] = {}
        self._events: BoundedLog[Event] = BoundedLog(EVENTS_MAX)
        self._by_node: dict[str, Any] = {}  # by node id, a mutation of its Map of replica ids
        self._by_workload: dict[WorkloadKey, Any] = {}
        self._making_room: dict[str, Any] = {}
        self._pending: dict[WorkloadKey, int] = {}
        self._system: dict[WorkloadKey, bool] = {}
        self._near: dict[WorkloadKey, bool] = {}
        self._with_files: dict[WorkloadKey, bool] = {}
        self._reserved: dict[str, ResourceAmounts] = {}
        self._first_token_end_ms = NEVER_MS
        self._subnets: dict[int, str] = {}
        self._host_networks: dict[str, tuple[str, ...]] = {}
        self._links = LinkIndex.empty()

    def add_node(self, node: Node) -> None:
        """Adds the node, and indexes its host networks and subnets."""
        self._nodes[node.id] = node
        if node.network is not None and node.network.host_networks:
            self._host_networks[node.id] = node.network.host_networks
        for subnet in node.network.subnets if node.network else ():
            self._subnets.update(dict.fromkeys(blocks(subnet), node.id))

    def add_workload(self, record: WorkloadRecord) -> None:
        key = (record.metadata.namespace, record.metadata.name)
        self._workloads[key] = record
        self._links = self._links.with_workload(record)
        if record.spec.type is WorkloadType.SYSTEM:
            self._system[key] = True
        if awaits_other_workloads(record.spec):
            self._near[key] = True
        if record.kept_files:
            self._with_files[key] = True

    def add_replica(self, replica: Replica) -> None:
        """Adds the replica, indexes it by workload and node, and counts it as pending or reserved."""
        key, node_id = (replica.namespace, replica.workload), replica.node_id
        self._replicas[replica.id] = replica
        _add(self._by_workload, key, replica.id)
        if not node_id:
            if not replica.finished:
                self._pending[key] = self._pending.get(key, 0) + 1
            return
        _add(self._by_node, node_id, replica.id)
        if is_preempted(replica):
            _add(self._making_room, node_id, replica.id)
        self._reserved[node_id] = resources.plus(self._reserved.get(node_id, resources.NOTHING), replica.fragment)

    def add_token(self, token: JoinToken) -> None:
        self._tokens[token.id] = token
        self._first_token_end_ms = min(self._first_token_end_ms, token.expires_at_ms)

    def add_user(self, user: User) -> None:
        self._users[user.name] = user

    def add_coordinator(self, coordinator: Coordinator) -> None:
        self._coordinators[coordinator.id] = coordinator

    def add_table[R](self, table: Table[R], records: Iterable[R], *, epoch: int) -> None:
        """Adds more records to a table. An epoch of 0 leaves the epoch unchanged."""
        if table not in self._records:
            self._records[table] = Map[Key, R]().mutate()
        stored = self._records[table]
        for record in records:
            stored[table.key(record)] = record
        self._epochs[table] = epoch or self._epochs.get(table, 0)

    def add_events(self, events: Sequence[Event]) -> None:
        self._events = self._events.extended(events)

    def add_results(self, results: Sequence[RememberedResult]) -> None:
        """Appends results, in order. Their request ids must be new."""
        self._results = self._results.extended(results)

    def finish(self, trust_domain: str) -> State:
        groups = set(map(group_of, self._subnets))
        state = State(
            trust_domain=trust_domain,
            nodes=self._nodes.finish(),
            workloads=self._workloads.finish(),
            replicas=self._replicas.finish(),
            tokens=self._tokens.finish(),
            users=self._users.finish(),
            coordinators=self._coordinators.finish(),
            events=self._events,
            results=self._results,
            tables={},
            replicas_by_node=Map({node_id: ids.finish() for node_id, ids in self._by_node.items()}),
            replicas_by_workload=Map({key: ids.finish() for key, ids in self._by_workload.items()}),
            making_room=Map({node_id: ids.finish() for node_id, ids in self._making_room.items()}),
            pending=Map(self._pending),
            system_workloads=Map(self._system),
            near_workloads=Map(self._near),
            workloads_with_files=Map(self._with_files),
            reserved=Map(self._reserved),
            first_token_end_ms=self._first_token_end_ms,
            subnets=Map(self._subnets),
            full_subnet_groups=frozenset(group for group in groups if is_full(group, self._subnets)),
            host_networks=Map(self._host_networks),
            links=self._links,
            touched_nodes=Touched("", None),  # the start of the chain of changes for later states
            touched_workloads=Touched(("", ""), None),
            touched_replicas=Touched("", None),
        )
        for table, records in self._records.items():
            state = state.with_table(table, records.finish(), epoch=self._epochs[table])
        return state


def _add(index: dict[Any, Any], key: Any, member: str) -> None:
    """Adds the member to the key's mutable set in the index, creating the set if needed."""
    members = index.get(key)
    if members is None:
        members = index[key] = Map[str, bool]().mutate()
    members[member] = True
