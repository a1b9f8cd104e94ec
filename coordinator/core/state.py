"""Defines the replicated state: persistent maps and the indexes that the scheduler and the reconciler need.

A `State` is immutable. Each `with_*` method returns a new state that shares all unchanged data, so a snapshot is just a
reference. Map iteration order is arbitrary; code whose result depends on order must iterate over sorted keys.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from cloudless.changes.owners import is_owned
from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.dedup_cache import DedupCache
from cloudless.coordinator.core.link_index import INDEXED, LinkIndex
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.table import Key, Table, TableContents
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.port_sharing import may_share
from cloudless.coordinator.workloads.core.records.priority import PREEMPTED
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.core.access.audit import AuditCheckpoint
from cloudless.core.model import (
    Coordinator,
    Event,
    JoinToken,
    Node,
    NodeNetwork,
    NodeState,
    Replica,
    ReplicaPhase,
    User,
    WorkloadRecord,
)
from cloudless.core.overlay.subnets import blocks, group_of, is_full
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.spec import ResourceAmounts, WorkloadSpec, WorkloadType

EVENTS_MAX: Final = 10_000
RESULTS_MAX: Final = 50_000
NEVER_MS: Final = 2**63 - 1

WorkloadKey = tuple[str, str]  # (namespace, name)
type Ids = Map[str, bool]  # a set: the values are all True

_INDEXES: Final = (
    "replicas_by_node",
    "replicas_by_workload",
    "making_room",
    "pending",
    "system_workloads",
    "near_workloads",
    "workloads_with_files",
    "reserved",
    "first_token_end_ms",
    "subnets",
    "full_subnet_groups",
    "host_networks",
    "links",
)


_NO_RECORDS: Final[Map[Key, Any]] = Map()

_LINKS_MAX: Final = 8192  # a chain keeps at least this many links, and at most twice as many


class Touched:
    """Holds one link in the chain of changes: the key of a node, workload or replica, and the previous link.

    A cache finds the changes since its state by following a later state's links back to its own. Old links are dropped.
    If the cache's link is gone, anything may have changed.
    """

    __slots__ = ("before", "key", "length")

    def __init__(self, key: object, before: Touched | None) -> None:
        """Links the key to the chain of earlier changes, and cuts old links at regular lengths."""
        self.key = key
        self.before = before
        self.length: int = 1 if before is None else before.length + 1  # including dropped links
        if not self.length % _LINKS_MAX:
            self._cut()

    def _cut(self) -> None:
        """Drops the links that are more than `_LINKS_MAX` before this one."""
        link = self
        for _ in range(_LINKS_MAX):
            link = link.before or link
        link.before = None


def touched_since(newest: Touched | None, known: Touched | None, *, links_max: int | None = None) -> list[Any] | None:
    """Returns the keys that changed after `known`, newest first and possibly repeated; None if that is unknown, or if
    there are more than `links_max`."""
    if newest is None or known is None:
        return None
    distance = newest.length - known.length
    if links_max is not None and distance > links_max:
        return None
    keys: list[Any] = []
    link: Touched | None = newest
    for _ in range(distance):
        if link is None:
            break
        keys.append(link.key)
        link = link.before
    return keys if link is known else None


@quick_frozen
class State:
    """Holds the result of all log entries so far.

    Holds nodes, workloads, replicas, tokens, users, coordinators, the newest events, the newest results by request id,
    and one table for each registered kind. The fields after `tables` are indexes: they are derived from the other
    fields and rebuilt when a snapshot is read.
    """

    trust_domain: str
    nodes: Map[str, Node]
    workloads: Map[WorkloadKey, WorkloadRecord]
    replicas: Map[str, Replica]
    tokens: Map[str, JoinToken]
    users: Map[str, User]
    coordinators: Map[str, Coordinator]  # includes removed coordinators, whose ids are never reused
    events: BoundedLog[Event]
    results: DedupCache
    # By record type; no entry: no records, and epoch 0. A dict, because a class cannot be a key of a `Map`.
    tables: Mapping[type, TableContents[Any]]
    # Indexes
    replicas_by_node: Map[str, Ids]  # nodes without replicas have no entry
    replicas_by_workload: Map[WorkloadKey, Ids]
    making_room: Map[str, Ids]  # preempted replicas that have not stopped yet, by node; no empty entries
    pending: Map[WorkloadKey, int]  # the number of unplaced replicas; no zero entries
    system_workloads: Map[WorkloadKey, bool]  # the workloads of type system
    near_workloads: Map[WorkloadKey, bool]  # the workloads with required affinity or start dependencies
    workloads_with_files: Map[WorkloadKey, bool]  # the workloads that have `kept_files`
    reserved: Map[str, ResourceAmounts]  # per node, the sum of the fragments of its replicas
    first_token_end_ms: int  # the earliest `expires_at_ms` of all tokens; a token's expiry never changes
    subnets: Map[int, str]  # the node that has each block of addresses (`core.overlay.subnets`)
    full_subnet_groups: frozenset[int]  # the groups of blocks that are all in `subnets`
    host_networks: Map[str, tuple[str, ...]]  # `NodeNetwork.host_networks` by node; most nodes have no entry
    links: LinkIndex
    # Not a derived index. The last log entry that changed the on-disk tables (`disk_table`), or 0.
    rows_index: int = 0
    # Not derived indexes. The audit log's last sequence number and newest checkpoint; its records are on disk.
    audit_sequence: int = 0
    audit_checkpoint: AuditCheckpoint = AuditCheckpoint()
    # For invalidating caches; not part of the state's content.
    touched_nodes: Touched | None = field(default=None, compare=False)  # a node, its reservation or host ports changed
    touched_workloads: Touched | None = field(default=None, compare=False)
    touched_replicas: Touched | None = field(default=None, compare=False)

    @classmethod
    def empty(cls, trust_domain: str) -> State:
        return cls(
            trust_domain=trust_domain,
            nodes=Map(),
            workloads=Map(),
            replicas=Map(),
            tokens=Map(),
            users=Map(),
            coordinators=Map(),
            events=BoundedLog(EVENTS_MAX),
            results=DedupCache(BoundedLog(RESULTS_MAX)),
            tables={},
            replicas_by_node=Map(),
            replicas_by_workload=Map(),
            making_room=Map(),
            pending=Map(),
            system_workloads=Map(),
            near_workloads=Map(),
            workloads_with_files=Map(),
            reserved=Map(),
            first_token_end_ms=NEVER_MS,
            subnets=Map(),
            full_subnet_groups=frozenset(),
            host_networks=Map(),
            links=LinkIndex.empty(),
        )

    def table[R](self, record_type: type[R]) -> Map[Key, R]:
        """Returns the records of a registered kind, by namespace and name; see `Table`."""
        contents = self.tables.get(record_type)
        return _NO_RECORDS if contents is None else contents.records

    def totals(self, record_type: type) -> Map[Any, int]:
        """Returns the sums of `Table.tally` over the records of a registered kind."""
        contents = self.tables.get(record_type)
        return _NO_RECORDS if contents is None else contents.totals

    def epoch(self, record_type: type) -> int:
        """Returns the epoch of a registered kind's table (see `Table`); 0 until it is first set."""
        contents = self.tables.get(record_type)
        return 0 if contents is None else contents.epoch

    def is_ready(self, node_id: str) -> bool:
        node = self.nodes.get(node_id)
        return node is not None and node.state is NodeState.READY

    def replicas_on(self, node_id: str) -> list[Replica]:
        """Returns the replicas of a node, including stopping and lost ones, sorted by id."""
        return [self.replicas[i] for i in sorted(self.replicas_by_node.get(node_id, ()))]

    def replicas_of(self, namespace: str, name: str) -> list[Replica]:
        """Returns the replicas of a workload, sorted by id."""
        return [self.replicas[i] for i in sorted(self.replicas_by_workload.get((namespace, name), ()))]

    def spec_of(self, replica: Replica) -> WorkloadSpec | None:
        """Returns the spec of the replica's generation, or None if its workload is gone."""
        record = self.workloads.get((replica.namespace, replica.workload))
        return None if record is None else spec_of_generation(record, replica.generation)

    def host_ports_on(self, node_id: str, *, sharing: WorkloadKey | None = None) -> set[tuple[int, str]]:
        """Returns the (port, protocol) pairs that a node's replicas hold, including stopping ones. Excludes the
        shareable ports of the workload `sharing`."""
        taken: set[tuple[int, str]] = set()
        for replica_id in self.replicas_by_node.get(node_id, ()):
            replica = self.replicas[replica_id]
            spec = self.spec_of(replica)
            if spec is None or replica.status.phase is ReplicaPhase.LOST or is_result(replica):
                continue
            if (replica.namespace, replica.workload) != sharing or not may_share(spec):
                taken |= resources.host_ports_of(spec)
        return taken

    @property
    def answers_since(self) -> int:
        """Returns the log index from which all results are still in the deduplication cache; 0 if none was evicted
        yet."""
        log = self.results.log
        return log.oldest.index if len(log) >= log.limit else 0

    def with_node(self, node: Node) -> State:
        """Returns a state with the node stored, its network indexed and its change noted."""
        before = self.nodes.get(node.id)
        state = self
        if (old := before.network if before else None) != node.network:
            state = self._with_network(node.id, old or NodeNetwork(), node.network or NodeNetwork())
        return replace(state, nodes=self.nodes.set(node.id, node), touched_nodes=Touched(node.id, self.touched_nodes))

    def without_node(self, node_id: str) -> State:
        """Drops a node that has no replicas any more."""
        state = self._with_network(node_id, self.nodes[node_id].network or NodeNetwork(), NodeNetwork())
        return replace(state, nodes=self.nodes.delete(node_id), touched_nodes=Touched(node_id, self.touched_nodes))

    def _with_network(self, node_id: str, old: NodeNetwork, new: NodeNetwork) -> State:
        """Updates the indexes for a change of a node's network."""
        subnets = self.subnets
        released, taken = ([block for subnet in network.subnets for block in blocks(subnet)] for network in (old, new))
        for block in released:
            if subnets.get(block) == node_id:
                subnets = subnets.delete(block)
        for block in taken:
            subnets = subnets.set(block, node_id)
        groups = set(map(group_of, (*released, *taken)))
        full = (self.full_subnet_groups - groups) | {group for group in groups if is_full(group, subnets)}
        of_hosts = _with_host_networks(self.host_networks, node_id, new.host_networks)
        return replace(self, subnets=subnets, full_subnet_groups=full, host_networks=of_hosts)

    def with_workload(self, record: WorkloadRecord) -> State:
        key = (record.metadata.namespace, record.metadata.name)
        before = self.workloads.get(key)
        workloads, touched = self.workloads.set(key, record), Touched(key, self.touched_workloads)
        with_files = _listed(self.workloads_with_files, key, bool(record.kept_files))
        if before is not None and before.spec is record.spec:  # the other indexes depend only on the spec
            # Only the labels of an owned workload are links.
            has_same_labels = before.metadata is record.metadata or not (
                is_owned(before.metadata) or is_owned(record.metadata)
            )
            is_same = has_same_labels and before.history is record.history
            links = self.links if is_same else self.links.with_workload(record)
            return replace(
                self, workloads=workloads, touched_workloads=touched, links=links, workloads_with_files=with_files
            )
        return replace(
            self,
            workloads=workloads,
            links=self.links.with_workload(record),
            system_workloads=_listed(self.system_workloads, key, record.spec.type is WorkloadType.SYSTEM),
            near_workloads=_listed(self.near_workloads, key, awaits_other_workloads(record.spec)),
            workloads_with_files=with_files,
            touched_workloads=touched,
        )

    def without_workload(self, namespace: str, name: str) -> State:
        """Drops a workload that has no replicas any more."""
        key = (namespace, name)
        return replace(
            self,
            workloads=self.workloads.delete(key),
            links=self.links.updated(("Workload", *key)),
            system_workloads=_listed(self.system_workloads, key, False),
            near_workloads=_listed(self.near_workloads, key, False),
            workloads_with_files=_listed(self.workloads_with_files, key, False),
            touched_workloads=Touched(key, self.touched_workloads),
        )

    def with_replica(self, replica: Replica) -> State:
        before = self.replicas.get(replica.id)
        replicas, touched = self.replicas.set(replica.id, replica), Touched(replica.id, self.touched_replicas)
        if before is not None and _indexed(before) == _indexed(replica):
            return replace(self, replicas=replicas, touched_replicas=touched)
        cleared = self if before is None else self._unindexed(before)
        return replace(cleared._with_index(replica), replicas=replicas, touched_replicas=touched)

    def without_replica(self, replica_id: str) -> State:
        """Returns a state without the replica and its index entries; raises KeyError if it is unknown."""
        before = self.replicas[replica_id]
        touched = Touched(replica_id, self.touched_replicas)
        return replace(self._unindexed(before), replicas=self.replicas.delete(replica_id), touched_replicas=touched)

    def with_token(self, token: JoinToken) -> State:
        first_ms = min(self.first_token_end_ms, token.expires_at_ms)
        return replace(self, tokens=self.tokens.set(token.id, token), first_token_end_ms=first_ms)

    def without_tokens(self, token_ids: Iterable[str]) -> State:
        """Drops these tokens, which must exist. Scans all remaining tokens."""
        tokens = self.tokens.mutate()
        for token_id in token_ids:
            del tokens[token_id]
        kept = tokens.finish()
        first_ms = min((token.expires_at_ms for token in kept.values()), default=NEVER_MS)
        return replace(self, tokens=kept, first_token_end_ms=first_ms)

    def with_user(self, user: User) -> State:
        return replace(self, users=self.users.set(user.name, user))

    def with_coordinator(self, coordinator: Coordinator) -> State:
        return replace(self, coordinators=self.coordinators.set(coordinator.id, coordinator))

    def with_table[R](
        self, table: Table[R], records: Map[Key, R], *, epoch: int, changed: Iterable[Key] | None = None
    ) -> State:
        """Replaces a table's contents. Empty tables are dropped, so that a state equals its restored snapshot.
        `changed` names the records whose metadata or spec may differ; None stands for all."""
        links, totals, earlier = self.links, self.totals(table.record), self.table(table.record)
        is_indexed = table.kind in INDEXED
        for key in ({*earlier, *records} if changed is None else changed) if is_indexed else ():
            links = links.with_record(table, key, records.get(key))
            totals = table.tallied(totals, earlier.get(key), records.get(key))
        if records or epoch:
            tables = {**self.tables, table.record: TableContents(table, records, epoch, totals)}
        elif table.record in self.tables:
            tables = {key: contents for key, contents in self.tables.items() if key is not table.record}
        else:
            return self
        return replace(self, tables=tables, links=links)

    def with_outcome(self, events: Sequence[Event], remembered: RememberedResult | None, rows_index: int = 0) -> State:
        """Records an entry's events and result, and may evict the oldest of each. The result's request id must be new;
        `remembered` is None for an entry without one. `rows_index` is the entry's index if it changed rows."""
        if remembered is None and not events and not rows_index:
            return self
        log = self.events
        for event in events:
            log = log.appended(event)
        results = self.results if remembered is None else self.results.appended(remembered)
        return replace(self, events=log, results=results, rows_index=rows_index or self.rows_index)

    def _with_index(self, replica: Replica) -> State:
        """Returns the state with the replica added to the indexes."""
        key = (replica.namespace, replica.workload)
        by_workload = _add(self.replicas_by_workload, key, replica.id)
        if not replica.node_id:
            pending = self.pending if replica.finished else self.pending.set(key, self.pending.get(key, 0) + 1)
            return replace(self, replicas_by_workload=by_workload, pending=pending)
        used = resources.plus(self.reserved.get(replica.node_id, resources.NOTHING), replica.fragment)
        return replace(
            self,
            replicas_by_workload=by_workload,
            replicas_by_node=_add(self.replicas_by_node, replica.node_id, replica.id),
            making_room=_add(self.making_room, replica.node_id, replica.id)
            if is_preempted(replica)
            else self.making_room,
            reserved=self.reserved.set(replica.node_id, used),
            touched_nodes=Touched(replica.node_id, self.touched_nodes),
        )

    def _unindexed(self, replica: Replica) -> State:
        """Returns the state with the replica removed from the indexes."""
        key = (replica.namespace, replica.workload)
        by_workload = _discard(self.replicas_by_workload, key, replica.id)
        if not replica.node_id and replica.finished:
            return replace(self, replicas_by_workload=by_workload)
        if not replica.node_id:
            left = self.pending[key] - 1
            pending = self.pending.set(key, left) if left else self.pending.delete(key)
            return replace(self, replicas_by_workload=by_workload, pending=pending)
        by_node = _discard(self.replicas_by_node, replica.node_id, replica.id)
        others = by_node.get(replica.node_id)
        if others is None:
            reserved = self.reserved.delete(replica.node_id)
        else:
            left_over = resources.minus(self.reserved[replica.node_id], replica.fragment)
            if left_over is None:
                left_over = resources.total(self.replicas[i].fragment for i in others)
            reserved = self.reserved.set(replica.node_id, left_over)
        return replace(
            self,
            replicas_by_workload=by_workload,
            replicas_by_node=by_node,
            making_room=_discard(self.making_room, replica.node_id, replica.id)
            if is_preempted(replica)
            else self.making_room,
            reserved=reserved,
            touched_nodes=Touched(replica.node_id, self.touched_nodes),
        )

    def validate(self) -> None:
        """Raises a descriptive AssertionError if the state is inconsistent. For tests and diagnosis."""
        rebuilt = State.empty(self.trust_domain)
        for record in self.workloads.values():
            rebuilt = rebuilt.with_workload(record)
        for replica in self.replicas.values():
            self._validate_replica(replica)
            rebuilt = rebuilt.with_replica(replica)
        for token in self.tokens.values():
            rebuilt = rebuilt.with_token(token)
        for node in self.nodes.values():
            rebuilt = rebuilt.with_node(node)
        for contents in self.tables.values():
            rebuilt = rebuilt.with_table(contents.table, contents.records, epoch=contents.epoch)
            assert rebuilt.totals(contents.table.record) == contents.totals, f"wrong totals of {contents.table.kind}"
        for index in _INDEXES:
            here, there = getattr(self, index), getattr(rebuilt, index)
            assert here == there, f"index {index} is {here}, and should be {there}"
        for node in self.nodes.values():
            held = [replica for replica in self.replicas_on(node.id) if not replica.stopping]
            over = resources.exceeded(resources.total(replica.fragment for replica in held), node.device.capacity)
            assert not over, f"node {node.id} is over-committed in {over}: {[(r.id, r.fragment) for r in held]}"
        for key, record in self.workloads.items():
            assert key == (record.metadata.namespace, record.metadata.name), f"{key} holds {record.metadata}"
            generations = [revision.generation for revision in record.history]
            assert generations == sorted(set(generations)), f"history of {key} is not in order: {generations}"
            assert generations[-1:] == [record.generation], f"{key}: {record.generation} {generations}"
            assert record.history[-1].spec == record.spec, f"newest history of {key} is not its spec"
            assert not record.deleting or key in self.replicas_by_workload, f"{key} is deleted and has no replicas"
        for contents in self.tables.values():
            contents.validate()
        order = list(self.results)
        assert len(order) == len(set(order)), "a request id is remembered twice"
        assert all(self.results.get(answer.request_id) is answer for answer in self.results.log), "an answer is lost"
        assert len(self.events) <= EVENTS_MAX, f"{len(self.events)} events"
        assert len(order) <= RESULTS_MAX, f"{len(order)} results"

    def _validate_replica(self, replica: Replica) -> None:
        """Asserts the invariants between a replica's workload, node, phase and reservation."""
        record = self.workloads.get((replica.namespace, replica.workload))
        assert record is not None, f"no workload: {replica}"
        assert spec_of_generation(record, replica.generation) is not None, f"generation is not kept: {replica}"
        assert not record.deleting or replica.stopping, f"workload is deleting, replica is not stopping: {replica}"
        if replica.node_id:
            assert replica.node_id in self.nodes, f"no such node: {replica}"
            assert replica.status.phase is not ReplicaPhase.PENDING, f"placed, yet pending: {replica}"
        else:
            is_pending = replica.status.phase is ReplicaPhase.PENDING
            assert is_pending or replica.finished, f"placed nowhere, yet not pending: {replica}"
            assert not replica.stopping, f"placed nowhere and stopping: {replica}"
            assert replica.fragment == resources.NOTHING, f"placed nowhere, yet reserves: {replica}"
        if replica.status.phase is ReplicaPhase.LOST:
            assert replica.stopping, f"lost and not stopping: {replica}"
            assert replica.fragment == resources.NOTHING, f"lost and still reserving: {replica}"


def spec_of_generation(record: WorkloadRecord, generation: int) -> WorkloadSpec | None:
    """Returns the spec of a generation of a workload, or None if it is no longer kept."""
    if generation == record.generation:
        return record.spec
    return next((revision.spec for revision in record.history if revision.generation == generation), None)


def _with_host_networks(
    index: Map[str, tuple[str, ...]], node_id: str, networks: tuple[str, ...]
) -> Map[str, tuple[str, ...]]:
    """Returns the index with the node's networks set, or without the node if it has none."""
    if networks:
        return index.set(node_id, networks)
    return index.delete(node_id) if node_id in index else index


def is_preempted(replica: Replica) -> bool:
    """Returns whether a replica was preempted and has not stopped yet."""
    return replica.stopping and replica.stop_reason == PREEMPTED and replica.status.phase is not ReplicaPhase.LOST


def _indexed(replica: Replica) -> tuple[str, str, str, ResourceAmounts, bool, bool]:
    """Returns the replica's fields that the indexes depend on."""
    lost = replica.status.phase is ReplicaPhase.LOST  # a lost replica holds no host ports
    return replica.namespace, replica.workload, replica.node_id, replica.fragment, lost, is_preempted(replica)


def awaits_other_workloads(spec: WorkloadSpec) -> bool:
    """Returns whether a replica can be placed only after another workload's replicas."""
    return bool(spec.depends_on) or any(term.required for term in spec.placement.affinity)


def _listed(index: Map[WorkloadKey, bool], key: WorkloadKey, wanted: bool) -> Map[WorkloadKey, bool]:
    """Returns the set `index` with the key if `wanted`, and else without it."""
    if wanted is (key in index):
        return index
    return index.set(key, True) if wanted else index.delete(key)


def _add[K](index: Map[K, Ids], key: K, member: str) -> Map[K, Ids]:
    members: Ids = index.get(key) or Map()
    return index.set(key, members.set(member, True))


def _discard[K](index: Map[K, Ids], key: K, member: str) -> Map[K, Ids]:
    """Returns the index without the member, and without the key if its set becomes empty."""
    members = index[key].delete(member)
    return index.set(key, members) if members else index.delete(key)
