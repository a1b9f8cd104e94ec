"""Collects the writes, changes and events of one log entry while it is applied."""

from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.coordinator.core.disk_table import RowChange
from cloudless.coordinator.core.outcome import ApplyResult, Change
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.model import Coordinator, Event, JoinToken, Node, Replica, Severity, User, WorkloadRecord
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition, NotFound

_DESCRIPTION_MAX: Final = 1024
_METADATA_MAX: Final = 256


class Transition:
    """Collects the writes of one apply function; lives for one entry only.

    Each `put` method stamps the entry's index as the object's revision and records the change. If the function raises,
    all its writes are discarded.
    """

    def __init__(self, state: State, *, index: int, now_ms: int, actor: str, request_id: str) -> None:
        self.state = state
        self.index = index
        self.now_ms = now_ms
        self.actor = actor
        self.request_id = request_id
        self.events: list[Event] = []
        self.rows: list[RowChange] = []  # for the on-disk tables, in order; apply functions append to it
        self._changes: dict[tuple[str, str, str], Change] = {}

    @property
    def changes(self) -> tuple[Change, ...]:
        """Returns one change per object, in the order in which the objects were first touched."""
        return tuple(self._changes.values())

    def accepted(self, changed: str, *, revision: int | None = None) -> ApplyResult:
        return ApplyResult(accepted=True, revision=self.index if revision is None else revision, changed=changed)

    def outcome(self, before: State, *, revision: int) -> ApplyResult:
        """Returns the result `updated` if anything was written since `before`, else `unchanged` at the object's
        `revision`."""
        return self.accepted("unchanged", revision=revision) if self.state is before else self.accepted("updated")

    def node(self, node_id: str) -> Node:
        """Returns the node with this id. Raises NotFound (NodeUnknown)."""
        node = self.state.nodes.get(node_id)
        if node is None:
            raise NotFound(f"node {node_id} does not exist", reason="NodeUnknown")
        return node

    def workload(self, namespace: str, name: str, *, even_if_deleting: bool = False) -> WorkloadRecord:
        """Returns a workload's record. Raises NotFound (WorkloadUnknown), FailedPrecondition (WorkloadDeleting)."""
        record = self.state.workloads.get((namespace, name))
        if record is None:
            raise NotFound(f"workload {namespace}/{name} does not exist", reason="WorkloadUnknown")
        if record.deleting and not even_if_deleting:
            raise FailedPrecondition(f"workload {namespace}/{name} is being deleted", reason="WorkloadDeleting")
        return record

    def put_node(self, node: Node) -> None:
        """Stores the node with this entry's index as its revision, and records the change."""
        self.state = self.state.with_node(replace(node, revision=self.index))
        self._touch(Change("node", node.id))

    def remove_node(self, node_id: str) -> None:
        self.state = self.state.without_node(node_id)
        self._touch(Change("node", node_id, deleted=True))

    def put_workload(self, record: WorkloadRecord, *, metadata_only: bool = False) -> None:
        """Stores a workload with a new revision. `metadata_only`: the spec is unchanged."""
        metadata = record.metadata
        fell = not metadata_only and self._lowers_priority(record)
        self.state = self.state.with_workload(replace(record, revision=self.index))
        self._touch(Change("workload", metadata.name, metadata.namespace, False, "", metadata_only, fell))

    def _lowers_priority(self, record: WorkloadRecord) -> bool:
        """Returns whether the record has a lower priority than the stored workload."""
        before = self.state.workloads.get((record.metadata.namespace, record.metadata.name))
        return before is not None and record.spec.priority < before.spec.priority

    def note_workload(self, record: WorkloadRecord) -> None:
        """Updates a workload's status, such as rollout progress. The revision is left unchanged, so that status updates
        do not conflict with a user's read-modify-write."""
        self.state = self.state.with_workload(record)
        self._touch(Change("workload", record.metadata.name, record.metadata.namespace))

    def remove_workload(self, namespace: str, name: str) -> None:
        """Removes the workload, records the change, and emits `workload.deleted`."""
        self.state = self.state.without_workload(namespace, name)
        self._touch(Change("workload", name, namespace, deleted=True))
        self.emit("workload.deleted", f"workload/{namespace}/{name}", "deleted", namespace=namespace)

    def put_replica(self, replica: Replica) -> None:
        """Stores the replica with this entry's index as its revision, and records the change."""
        self.state = self.state.with_replica(replace(replica, revision=self.index))
        self._touch(Change("replica", replica.id, replica.namespace, workload=replica.workload))

    def remove_replica(self, replica: Replica) -> None:
        """Removes a replica, and completes a workload deletion or drain that was waiting for it."""
        self.state = self.state.without_replica(replica.id)
        self._touch(Change("replica", replica.id, replica.namespace, deleted=True, workload=replica.workload))
        key = (replica.namespace, replica.workload)
        record = self.state.workloads.get(key)
        if record is not None and record.deleting and key not in self.state.replicas_by_workload:
            self.remove_workload(replica.namespace, replica.workload)
        node = self.state.nodes.get(replica.node_id)
        if node is not None and node.draining and node.id not in self.state.replicas_by_node:
            self.emit("node.drained", f"node/{node.id}", "no replicas are left on the node")

    def put_token(self, token: JoinToken) -> None:
        self.state = self.state.with_token(replace(token, revision=self.index))
        self._touch(Change("token", token.id))

    def remove_tokens(self, token_ids: Sequence[str]) -> None:
        self.state = self.state.without_tokens(token_ids)
        for token_id in token_ids:
            self._touch(Change("token", token_id, deleted=True))

    def put_user(self, user: User) -> None:
        self.state = self.state.with_user(replace(user, revision=self.index))
        self._touch(Change("user", user.name))

    def put_coordinator(self, coordinator: Coordinator) -> None:
        self.state = self.state.with_coordinator(replace(coordinator, revision=self.index))
        self._touch(Change("coordinator", coordinator.id))

    def put[R](self, table: Table[R], record: R) -> None:
        """Stores the record with this entry's index as its revision, and records the change."""
        namespace, name = key = table.key(record)
        self.rewrite(table, self.state.table(table.record).set(key, table.with_revision(record, self.index)), key)
        self._touch(Change(table.kind, name, namespace))

    def remove[R](self, table: Table[R], key: Key) -> None:
        """Deletes a record, which must exist."""
        namespace, name = key
        self.rewrite(table, self.state.table(table.record).delete(key), key)
        self._touch(Change(table.kind, name, namespace, deleted=True))

    def rewrite[R](self, table: Table[R], records: Map[Key, R], *changed: Key) -> None:
        """Replaces all records without new revisions or watch events. Only for changes that the API does not show.
        `changed` names the records whose metadata or spec differs."""
        self.state = self.state.with_table(table, records, epoch=self.state.epoch(table.record), changed=changed)

    def set_epoch[R](self, table: Table[R], epoch: int) -> None:
        self.state = self.state.with_table(table, self.state.table(table.record), epoch=epoch, changed=())

    def emit(
        self,
        event_type: str,
        resource: str,
        description: str,
        *,
        namespace: str = "",
        severity: Severity = Severity.INFO,
        metadata: Mapping[str, str] | None = None,
    ) -> None:
        """Appends an event with this entry's index, time and actor, and truncates its long texts."""
        # Truncate: part of the text may come from a node, and ten thousand events are kept.
        if len(description) > _DESCRIPTION_MAX:
            description = description[: _DESCRIPTION_MAX - 3] + "..."
        self.events.append(
            Event(
                index=self.index,
                sequence=len(self.events),
                type=event_type,
                severity=severity,
                time_ms=self.now_ms,
                request_id=self.request_id,
                actor=self.actor,
                resource=resource,
                namespace=namespace,
                description=description,
                metadata={key: value[:_METADATA_MAX] for key, value in metadata.items()} if metadata else {},
            )
        )

    def emit_replica(
        self,
        event_type: str,
        replica: Replica,
        description: str,
        severity: Severity = Severity.INFO,
        /,
        **metadata: str,
    ) -> None:
        resource, namespace = f"replica/{replica.id}", replica.namespace
        self.emit(event_type, resource, description, namespace=namespace, severity=severity, metadata=metadata)

    def emit_workload(
        self,
        event_type: str,
        workload: Metadata,
        description: str,
        severity: Severity = Severity.INFO,
        /,
        **metadata: str,
    ) -> None:
        resource, namespace = f"workload/{workload.namespace}/{workload.name}", workload.namespace
        self.emit(event_type, resource, description, namespace=namespace, severity=severity, metadata=metadata)

    def _touch(self, change: Change) -> None:
        """Records the change, replacing any earlier one of the same resource in this entry."""
        self._changes[change.kind, change.namespace, change.key] = change
