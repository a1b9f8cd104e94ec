"""Encodes and decodes snapshots. The encoding is canonical: equal states have equal bytes.

A large snapshot takes seconds and is processed in a background thread. Both functions call `between` after each small
chunk, so that the caller can yield the GIL.
"""

import hashlib
from collections.abc import Callable, Iterator
from itertools import islice
from types import GenericAlias
from typing import TYPE_CHECKING, Any, Final, get_args

from google.protobuf.message import DecodeError

from cloudless.api.v1 import convert, log_pb2
from cloudless.coordinator.core import disk_table, schemas
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import chunks
from cloudless.coordinator.fsm.registry import TABLES
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.core.access.audit import AuditCheckpoint
from cloudless.core.model import Coordinator, Event, JoinToken, Node, Replica, User, WorkloadRecord
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.since import LAST_BY_FUNCTION, newest_declared, schema_used
from cloudless.errors import Corrupt

if TYPE_CHECKING:
    from cloudless.coordinator.fsm import snapshot

# The newest snapshot schema that this version reads and writes. 2 added coordinators and their tokens; 3 rollouts, runs
# and node reliability; 7 node subnets. Each table declares its own (`Table.since`). From log schema 17 on, a field's
# snapshot schema is its log schema minus `_BEHIND_LOG`.
_BEHIND_LOG: Final = 6
SCHEMA: Final = max(schemas.SCHEMA - _BEHIND_LOG, *(table.since for table in TABLES))

_WRITE_OBJECTS: Final = 16  # records encoded per chunk
_WRITE_BYTES: Final = 2**20  # a chunk ends with the record that exceeds this; encoding is uninterruptible
_READ_BYTES: Final = 16 * 2**10

Between = Callable[[], None]


# The fields of `StateSnapshot`, with their types.
_FIELDS: Final[dict[str, Any]] = {
    "schema": int,
    "index": int,
    "term": int,
    "trust_domain": str,
    "rows_index": int,
    "audit_sequence": int,
    "audit_checkpoint": tuple[AuditCheckpoint, ...],
    "nodes": tuple[Node, ...],
    "workloads": tuple[WorkloadRecord, ...],
    "replicas": tuple[Replica, ...],
    "tokens": tuple[JoinToken, ...],
    "users": tuple[User, ...],
    "events": tuple[Event, ...],
    "results": tuple[RememberedResult, ...],
    "coordinators": tuple[Coordinator, ...],
    **{table.field: GenericAlias(tuple, (table.record, ...)) for table in TABLES},
    **{table.epoch_field: int for table in TABLES if table.epoch_field},
}
RECORDS: Final[tuple[type, ...]] = tuple(
    get_args(hint)[0] for hint in _FIELDS.values() if hint is not int and hint is not str
)
# A chunk of a snapshot, with some of these fields set and the others empty. A snapshot is its chunks, joined.
_Part: Final[Any] = quick_frozen(
    type("_Part", (), {"__annotations__": _FIELDS, **{name: empty() for name, empty in _FIELDS.items()}})
)


def encode(state: State, *, index: int, term: int, between: Between = lambda: None) -> bytes:
    """Returns the snapshot of `state` as of the log entry with this `index` and `term`."""
    # `join` copies without the GIL. A growing buffer needs less memory, but holds the GIL each time it is moved.
    return b"".join(_chunks(state, index=index, term=term, between=between))


def _chunks(state: State, *, index: int, term: int, between: Between) -> Iterator[bytes]:
    """Yields the encoded snapshot in pieces, calling `between` after each batch of records."""
    yield _encoded(schema=_schema_of(state, between), index=index, term=term, trust_domain=state.trust_domain)
    sizes = {table.field: table.size_bytes for table in TABLES}
    repeated = _records(state)
    epochs = {table.epoch_field: state.epoch(table.record) for table in TABLES if table.epoch_field}
    epochs["rows_index"], epochs["audit_sequence"] = state.rows_index, state.audit_sequence
    # In field number order, as protobuf writes a whole message.
    numbers = log_pb2.StateSnapshot.DESCRIPTOR.fields_by_name
    for field in sorted((*repeated, *epochs), key=lambda name: numbers[name].number):
        if field in epochs:
            yield _encoded(**{field: epochs[field]})
            continue
        while some := _next_records(repeated[field], sizes.get(field)):
            yield _encoded(**{field: some})
            between()


def _next_records(records: Iterator[object], size_bytes: Callable[[object], int] | None) -> tuple[object, ...]:
    """Takes the next batch from the iterator, limited in number and, if measurable, in bytes."""
    if size_bytes is None:
        return tuple(islice(records, _WRITE_OBJECTS))
    some, total_bytes = [], 0
    for record in islice(records, _WRITE_OBJECTS):
        some.append(record)
        if (total_bytes := total_bytes + size_bytes(record)) >= _WRITE_BYTES:
            break
    return tuple(some)


def _records(state: State) -> dict[str, Iterator[object]]:
    """Returns an iterator over the state's records in canonical order for each snapshot field."""
    return {
        "nodes": _by_key(state.nodes),
        "workloads": _by_key(state.workloads),
        "replicas": _by_key(state.replicas),
        "tokens": _by_key(state.tokens),
        "users": _by_key(state.users),
        "events": iter(state.events),
        "results": iter(state.results.log),
        "coordinators": _by_key(state.coordinators),
        "audit_checkpoint": iter([state.audit_checkpoint] if state.audit_checkpoint.sequence else []),
        **{table.field: _by_key(state.table(table.record)) for table in TABLES},
    }


def _by_key(objects: Map[Any, Any]) -> Iterator[object]:
    """Yields the map's values in the order of their keys."""
    for key in chunks.in_order(objects):
        yield objects[key]


def _encoded(**fields: object) -> bytes:
    return convert.encode(_Part(**fields), log_pb2.StateSnapshot)


def decode(data: bytes, *, between: Between = lambda: None) -> tuple[State, int, int]:
    """Returns a snapshot's state, log index and term. Raises Corrupt if this version cannot read `data`."""
    builder = StateBuilder()
    schema, index, term, trust_domain = 0, 0, 0, ""
    rows_index, audit_sequence, checkpoint = 0, 0, AuditCheckpoint()
    try:
        for piece in chunks.split(data, piece_bytes=_READ_BYTES):
            part = convert.decode(piece, _Part, log_pb2.StateSnapshot)
            schema = part.schema or schema
            _check_schema(schema)  # check it first, because the fields after it may be of a newer schema
            index, term = part.index or index, part.term or term
            trust_domain = part.trust_domain or trust_domain
            rows_index = part.rows_index or rows_index
            audit_sequence = part.audit_sequence or audit_sequence
            checkpoint = part.audit_checkpoint[-1] if part.audit_checkpoint else checkpoint
            _read(part, builder)
            between()
    except (DecodeError, ValueError) as error:
        raise Corrupt(f"not a snapshot: {error}", reason="BadSnapshot") from None
    _check_schema(schema)
    state = builder.finish(trust_domain)
    return (
        replace(state, rows_index=rows_index, audit_sequence=audit_sequence, audit_checkpoint=checkpoint),
        index,
        term,
    )


def _read(part: snapshot._Part, builder: StateBuilder) -> None:
    """Adds all records of a decoded snapshot part to the builder."""
    for node in part.nodes:
        builder.add_node(node)
    for record in part.workloads:
        builder.add_workload(record)
    for replica in part.replicas:
        builder.add_replica(replica)
    for token in part.tokens:
        builder.add_token(token)
    for user in part.users:
        builder.add_user(user)
    for coordinator in part.coordinators:
        builder.add_coordinator(coordinator)
    for table in TABLES:
        epoch = getattr(part, table.epoch_field) if table.epoch_field else 0
        builder.add_table(table, getattr(part, table.field), epoch=epoch)
    builder.add_events(part.events)
    builder.add_results(part.results)


def log_schema_of(snapshot_schema: int) -> int:
    """Returns the log schema that came with a snapshot schema; an upper bound for snapshot schemas up to 10."""
    return snapshot_schema + _BEHIND_LOG


def _check_schema(schema: int) -> None:
    if not 1 <= schema <= SCHEMA:
        raise Corrupt(
            f"snapshot has schema {schema}, this version knows 1 to {SCHEMA}",
            reason="BadSnapshot",
            remedy="start a version of the coordinator that knows it",
        )


def _schema_of(state: State, between: Between) -> int:
    """Returns the oldest schema that can hold the whole state. A version that would drop a part refuses the
    snapshot."""
    declared = _declared_schema(state, between) - _BEHIND_LOG
    return max([declared, _built_in_schema(state), *(contents.schema for contents in state.tables.values())])


def _declared_schema(state: State, between: Between) -> int:
    """Returns the newest log schema that the state's field values need by their `Since` declarations, or 0."""
    newest = 0
    for field, records in _records(state).items():
        possible = newest_declared(get_args(_FIELDS[field])[0])
        while possible > max(newest, LAST_BY_FUNCTION) and (some := tuple(islice(records, _WRITE_OBJECTS))):
            newest = max(newest, schema_used(some, LAST_BY_FUNCTION))
            between()
    return newest


def _built_in_schema(state: State) -> int:
    """Returns the snapshot schema that the state needs for the features of early releases that declare none."""
    if state.rows_index:
        return disk_table.SNAPSHOT_SCHEMA
    if any(node.network for node in state.nodes.values()):
        return 7
    if any(revision.spec.image_pull_secrets for record in state.workloads.values() for revision in record.history):
        return 5
    if any(record.rollout or record.runs for record in state.workloads.values()) or any(
        node.reliability or node.presence or node.clock_skew_ms or node.device.owner for node in state.nodes.values()
    ):
        return 3
    newer = bool(state.coordinators) or any(token.coordinator_id for token in state.tokens.values())
    return 2 if newer else 1


def state_hash(state: State) -> str:
    """Returns the SHA-256 (hex) of the state, without the index and term at which it was reached."""
    digest = hashlib.sha256()
    for chunk in _chunks(state, index=0, term=0, between=lambda: None):
        digest.update(chunk)
    return digest.hexdigest()
