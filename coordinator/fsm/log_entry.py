"""Encodes and decodes log entries: a command with its actor, time and request id."""

from typing import TYPE_CHECKING, Union

from google.protobuf.message import DecodeError

from cloudless.api.v1 import convert, log_pb2
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.fsm.registry import COMMANDS, schema_of
from cloudless.core.access.audit import AuditRecord
from cloudless.core.oldest_release import OLDEST_SCHEMA
from cloudless.core.quick import quick_frozen, replace

if TYPE_CHECKING:
    _AnyCommand = Command
else:
    _AnyCommand = Union[*COMMANDS]  # `convert` maps a union of classes to the oneof


@quick_frozen
class Entry:
    """Is one entry of the log.

    - `schema`: the value read from the log. `encode` writes the oldest schema that the command needs, so that an older
      member can read every command that it knows.
    - `request_id`: the deduplication key; a retry gets the first result. Empty if the entry is never retried.
    - `issued_at_ms`: the proposer's wall clock, and the only time that apply sees.
    - `actor`: such as `user/alice`, `node/n1` or `system/reconciler`.
    - `traceparent`: the proposal's trace context, for components that act on the entry. It does not affect the state,
      so every version may write it.
    - `since_index`: for a retry, the earliest index at which its first attempt can be; 0 if not given.
    - `audit`: appended to the audit log with the command's outcome.
    """

    schema: int
    request_id: str
    issued_at_ms: int
    actor: str
    command: _AnyCommand
    traceparent: str = ""
    since_index: int = 0
    audit: AuditRecord | None = None


def encode(entry: Entry) -> bytes:
    """Returns the entry's bytes for the log. Raises ValueError when a number does not fit its field."""
    schema = schema_of(entry.command)
    return convert.encode(entry if entry.schema == schema else replace(entry, schema=schema), log_pb2.RaftEntry)


def decode(data: bytes, *, known: int = schemas.SCHEMA) -> Entry:
    """Decodes an entry. Raises ValueError if `data` is not a valid entry of a schema up to `known`."""
    try:
        entry = convert.decode(data, Entry, log_pb2.RaftEntry)
    except DecodeError as error:
        raise ValueError(f"not a log entry: {error}") from None
    schema, command = entry.schema, entry.command  # `command` is None if this version does not know it
    if not 0 < schema <= known or schema > schemas.SCHEMA:
        limit = schemas.SCHEMA if type(command) in schemas.FOUNDATION else min(known, schemas.SCHEMA)
        if not 1 <= schema <= limit:
            raise ValueError(f"log entry has schema {schema}, this version knows 1 to {limit}")
    if command is None:
        raise ValueError("log entry holds no command of this version")
    if schema < schemas.SCHEMA and max(schema, OLDEST_SCHEMA) < schema_of(command):
        raise ValueError(f"log entry has schema {schema}, which has no such {type(command).__name__}")
    return entry
