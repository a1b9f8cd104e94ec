"""Describes a set of records to `listing` and `watching`: the built-in ones, and any `Table`."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.topology import labels_of
from cloudless.core.model import JoinToken, Node, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.ordinals import has_ordinals, replica_name

Key = str | tuple[str, str]
Derived = Callable[[State, State, Iterable[Change]], Iterable[Key]]


def no_keys(before: State, after: State, changes: Iterable[Change]) -> Iterable[Key]:
    return ()


@dataclass(frozen=True, slots=True)
class Collection[T]:
    """Describes how one kind is found, ordered and filtered. `touched` names the keys whose API representation a change
    may have altered."""

    name: str
    table: Callable[[State], Mapping[Any, T]]
    key: Callable[[T], Key]
    key_parts: int  # 1: a string; 2: a pair of strings
    namespace: Callable[[T], str]  # empty: cluster-wide
    labels: Callable[[State, T], Mapping[str, str]]
    touched: Callable[[Change], Iterable[Key]]
    # Like `touched`, for keys that depend on more than one change. Gets the states before and after, and all changes.
    derived: Derived = no_keys
    # Resolves an alias in a namespace to its items, best match first; None if the text is not an alias.
    named: Callable[[State, str, str], Sequence[T] | None] = lambda state, namespace, text: None

    @staticmethod
    def of(table: Table[T], *, derived: Derived = no_keys) -> Collection[T]:
        """Returns the collection of a registered kind."""
        return Collection(
            name=table.kind,
            table=lambda state: state.table(table.record),
            key=table.key,
            key_parts=2,
            namespace=lambda record: table.metadata(record).namespace,
            labels=lambda state, record: table.metadata(record).labels,
            touched=lambda change: ((change.namespace, change.key),) if change.kind == table.kind else (),
            derived=derived,
        )


def _nothing(_state: State, _item: object) -> Mapping[str, str]:
    """Returns no labels."""
    return {}


def _own_key(kind: str) -> Callable[[Change], Iterable[Key]]:
    """Returns a `touched` function that yields the key of a change of this kind."""
    return lambda change: (change.key,) if change.kind == kind else ()


def _workload_touched(change: Change) -> Iterable[Key]:
    """Returns the key of the workload that a change touches. Its status counts its replicas, so their changes do
    too."""
    if change.kind == "workload":
        return ((change.namespace, change.key),)
    return ((change.namespace, change.workload),) if change.kind == "replica" else ()


def _workload_labels(state: State, replica: Replica) -> Mapping[str, str]:
    """Returns the labels of the replica's workload, or none if that no longer exists."""
    record = state.workloads.get((replica.namespace, replica.workload))
    return record.metadata.labels if record is not None else {}


def _with_ordinal(state: State, namespace: str, text: str) -> list[Replica] | None:
    """Returns the replicas that a name such as `db-1` means (never `db-10`), or None if it is no such name. A placed
    replica precedes its successor. Of an index's attempts, the one that succeeded comes first, and then the newest."""
    workload, _, number = text.rpartition("-")
    record = state.workloads.get((namespace, workload))
    if record is None or not has_ordinals(record.spec) or not number.isdecimal():
        return None
    found = (replica for replica in state.replicas_of(namespace, workload) if replica_name(replica) == text)

    def order(replica: Replica) -> tuple[int, ...]:
        """Returns a sort key that prefers placed, non-stopping replicas, then the latest run's attempts."""
        attempt = (-replica.run, replica.status.phase is not ReplicaPhase.SUCCEEDED, -replica.created_at_ms)
        return (not replica.node_id, replica.stopping, *(attempt if replica.run else ()))

    return sorted(found, key=order)


NODES: Collection[Node] = Collection(
    name="node",
    table=lambda state: state.nodes,
    key=lambda node: node.id,
    key_parts=1,
    namespace=lambda node: "",
    labels=lambda state, node: labels_of(node),
    touched=_own_key("node"),
)
WORKLOADS: Collection[WorkloadRecord] = Collection(
    name="workload",
    table=lambda state: state.workloads,
    key=lambda record: (record.metadata.namespace, record.metadata.name),
    key_parts=2,
    namespace=lambda record: record.metadata.namespace,
    labels=lambda state, record: record.metadata.labels,
    touched=_workload_touched,
)
REPLICAS: Collection[Replica] = Collection(
    name="replica",
    table=lambda state: state.replicas,
    key=lambda replica: replica.id,
    key_parts=1,
    namespace=lambda replica: replica.namespace,
    labels=_workload_labels,
    touched=_own_key("replica"),
    named=_with_ordinal,
)
TOKENS: Collection[JoinToken] = Collection(
    name="token",
    table=lambda state: state.tokens,
    key=lambda token: token.id,
    key_parts=1,
    namespace=lambda token: "",
    labels=_nothing,
    touched=_own_key("token"),
)
