"""Defines the state machine interface that the log uses, and its implementation for the fabric's state.

The log, recovery and the store depend only on `Machine`, and know nothing about nodes or workloads.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Protocol, runtime_checkable

from cloudless.coordinator.core import schemas, versions
from cloudless.coordinator.core.disk_table import DiskTable
from cloudless.coordinator.core.outcome import ApplyResult, Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine, registry, snapshot
from cloudless.core.access.audit import AuditRecord
from cloudless.core.model import Event


class Applied[S_co](Protocol):
    @property
    def state(self) -> S_co: ...
    @property
    def result(self) -> ApplyResult: ...
    @property
    def changes(self) -> tuple[Change, ...]: ...
    @property
    def events(self) -> tuple[Event, ...]: ...
    @property
    def traceparent(self) -> str: ...


class Machine[S](Protocol):
    """Defines pure functions over an immutable state. `encode` runs in a thread while the state moves on."""

    def empty(self) -> S: ...

    def entry(
        self,
        command: object,
        *,
        state: S,
        actor: str,
        request_id: str,
        issued_at_ms: int,
        traceparent: str = "",
        since_index: int = 0,
    ) -> bytes:
        """Encodes a log entry. `state` is the newest local one. Raises ValueError for a command that cannot be encoded,
        CloudlessError for one that must not be proposed now. `since_index`: see `fsm.log_entry.Entry`."""
        ...

    def apply(self, state: S, data: bytes, *, index: int, term: int) -> Applied[S]:
        """Applies one entry, deterministically and for any data. Raises CloudlessError only if this member must
        stop."""
        ...

    def encode(self, state: S, *, index: int, term: int) -> bytes: ...

    def decode(self, data: bytes) -> tuple[S, int, int]:
        """Decodes a snapshot into state, index and term. Raises Corrupt or ValueError; other CloudlessErrors as `apply`
        does."""
        ...

    def state_hash(self, state: S) -> str: ...

    def events(self, state: S) -> Iterable[Event]:
        """Returns the events that the state keeps, newest first."""
        ...


@runtime_checkable
class TableMachine(Protocol):
    """Implements a `Machine` with on-disk tables. The result of its `apply` also has `rows`, a sequence of
    `RowChange`."""

    def disk_tables(self) -> Sequence[DiskTable]: ...

    def rows_index(self, state: object) -> int:
        """Returns the index of the last entry that had `rows`; 0 if there is none."""
        ...


class FabricMachine:
    """Implements the fabric's state machine. `trust_domain` applies to a new fabric; a stored fabric keeps its own.
    `member`: this coordinator's id. `schema`: the newest log schema that it understands, writes and announces
    (`core.versions`). `audited(command, request_id, actor)` returns the audit record that an entry carries.

    `apply` and `decode` raise FailedPrecondition (CoordinatorTooOld) as soon as the fabric uses a schema that this
    machine does not understand, as after a downgrade. Skipping an entry that other members applied would make the state
    diverge. Snapshots would then pass the diverged state on to a newer version.
    """

    def __init__(
        self,
        trust_domain: str,
        *,
        member: str = "",
        schema: int = schemas.SCHEMA,
        audited: Callable[[object, str, str], AuditRecord | None] = lambda command, request_id, actor: None,
    ) -> None:
        self._audited = audited
        self._trust_domain = trust_domain
        self._member = member
        self.schema = schema

    def empty(self) -> State:
        return State.empty(self._trust_domain)

    def entry(
        self,
        command: Any,
        *,
        state: State,
        actor: str,
        request_id: str,
        issued_at_ms: int,
        traceparent: str = "",
        since_index: int = 0,
    ) -> bytes:
        """Encodes a log entry. Raises FailedPrecondition (UpgradeNotFinished) if a member does not understand its
        command yet."""
        if versions.schema_of_all(state, known=self.schema) < schemas.SCHEMA:
            refusal = versions.refusal(command, state, needed=registry.schema_of(command), known=self.schema)
            if refusal is not None:
                raise refusal
        record = self._audited(command, request_id, actor)
        return log_entry.encode(
            log_entry.Entry(schemas.SCHEMA, request_id, issued_at_ms, actor, command, traceparent, since_index, record)
        )

    def apply(self, state: State, data: bytes, *, index: int, term: int) -> machine.Applied:
        """Applies the entry, and checks after a change of coordinators that this version knows the state."""
        applied = machine.apply(state, data, index=index, term=term, known=self.schema)
        if applied.state.coordinators is not state.coordinators:
            self._check_understood(applied.state)
        return applied

    def encode(self, state: State, *, index: int, term: int) -> bytes:
        return snapshot.encode(state, index=index, term=term, between=_yield_gil)

    def decode(self, data: bytes) -> tuple[State, int, int]:
        """Decodes a snapshot to its state, index and term, and checks that this version knows the state."""
        decoded = snapshot.decode(data, between=_yield_gil)
        self._check_understood(decoded[0])
        return decoded

    def state_hash(self, state: State) -> str:
        return snapshot.state_hash(state)

    def events(self, state: State) -> Iterable[Event]:
        return state.events.newest_first()

    def disk_tables(self) -> Sequence[DiskTable]:
        return registry.DISK_TABLES

    def rows_index(self, state: State) -> int:
        return state.rows_index

    def _check_understood(self, state: State) -> None:
        """Raises if the fabric's schema is too new. A newer command is proposed only after every coordinator has
        announced support, so the announcements precede the first entry that this machine would have to skip."""
        own = state.coordinators.get(self._member)
        if own is not None and own.removed:
            return  # this coordinator was removed, so it stops anyway
        if (behind := versions.too_old(state, self._member, schema=self.schema)) is not None:
            raise behind


def _yield_gil() -> None:
    """Yields the GIL to a waiting event loop. The loop needs the GIL several times per write, and would otherwise wait
    a millisecond each time (`gc_tuning`)."""
    time.sleep(0)
