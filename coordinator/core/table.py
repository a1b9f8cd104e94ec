"""Defines how a resource kind is stored. `fsm.registry` collects the declarations, and snapshots follow from them."""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.core.persistent import Map
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata

Key = tuple[str, str]  # (namespace, name); the namespace of a fabric-wide resource is empty


def _own_metadata(record: Any) -> Metadata:
    metadata: Metadata = record.metadata
    return metadata


def _with_own_revision[R](record: R, revision: int) -> R:
    return replace(record, revision=revision)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Table[R]:
    """Declares the records of one kind, by namespace and name. Read them with `State.table(record type)`; write them
    with `Transition.put` and `Transition.remove`.

    A table may also store one integer, its epoch, such as the number of the key that encrypts all its records. Read it
    with `State.epoch(record type)`; write it with `Transition.set_epoch`.
    """

    kind: str  # `Kind.singular`, which is also the `Change.kind` of its records
    record: type[R]
    field: str  # the repeated field of `StateSnapshot` in log.proto
    since: int  # the snapshot schema that introduced the field
    needs: Callable[[R], int] | None = None  # the snapshot schema of a record, if later schemas added fields
    epoch_field: str = ""  # the int64 field of `StateSnapshot`; empty: the table has no epoch
    # Gets all records and the epoch, and raises AssertionError if an invariant is broken. For `State.validate`.
    invariants: Callable[[Map[Key, R], int], None] | None = None
    # Estimates a record's size, if it can reach megabytes. Snapshots encode fewer large records at once.
    size_bytes: Callable[[R], int] | None = None
    # Counts what a record adds to the table's `totals`, so that a write need not read every record to check a limit.
    tally: Callable[[R], Mapping[Hashable, int]] | None = None
    # Only for records that have no `metadata` and `revision` fields of their own.
    metadata: Callable[[R], Metadata] = _own_metadata
    with_revision: Callable[[R, int], R] = _with_own_revision

    def key(self, record: R) -> Key:
        metadata = self.metadata(record)
        return metadata.namespace, metadata.name

    def tallied(self, totals: Map[Hashable, int], old: R | None, new: R | None) -> Map[Hashable, int]:
        """Returns the totals after one record has changed."""
        if self.tally is None or old is new:
            return totals
        more = dict(self.tally(new)) if new else {}
        for key, count in self.tally(old).items() if old else ():
            more[key] = more.get(key, 0) - count
        changed = totals.mutate()
        for key in (key for key, count in more.items() if count):
            if total := changed.get(key, 0) + more[key]:
                changed[key] = total
            else:
                del changed[key]
        return changed.finish()


@dataclass(frozen=True, slots=True)
class TableContents[R]:
    table: Table[R]
    records: Map[Key, R]
    epoch: int
    totals: Map[Hashable, int]  # see `Table.tally`; derived, and without zeros

    @property
    def schema(self) -> int:
        """Returns the oldest snapshot schema that holds all records."""
        since, needs = self.table.since, self.table.needs
        return since if needs is None else max([since, *map(needs, self.records.values())])

    def validate(self) -> None:
        """Raises AssertionError if a record is stored under the wrong key or an invariant is broken."""
        table = self.table
        for key, record in self.records.items():
            assert key == table.key(record), f"{key} holds {table.metadata(record)}"
        assert table.epoch_field or not self.epoch, f"snapshots would lose the epoch of {table.field}"
        if table.invariants is not None:
            table.invariants(self.records, self.epoch)
