"""Applies the audit log's commands, and the audit record in each write's entry.

The state holds the number of records and the newest checkpoint. Neither comes from the table file, so a damaged file
cannot renumber the records or get its contents signed.
"""

from typing import Any, Final

from msgspec.structs import astuple

from cloudless.coordinator.access.core.audit import (
    BATCH_MAX,
    CHECKPOINTS,
    LOG_SCHEMA,
    RECORDS,
    CheckpointAudit,
    RecordAudit,
    ResetAudit,
)
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.disk_table import AppendRow, DeleteRange, DeleteRow, PutRow
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.audit import DENIED, OK, REFUSED, AuditCheckpoint, AuditRecord
from cloudless.core.quick import replace
from cloudless.errors import Conflict, InvalidArgument, PermissionDenied, TokenRefused, Unauthenticated

_DENIALS: Final = frozenset({Unauthenticated.code, TokenRefused.code, PermissionDenied.code})
_HOUR_MS: Final = 3_600_000


def record_write(t: Transition, record: AuditRecord, result: ApplyResult) -> None:
    """Appends the entry's own record, with the outcome of its command."""
    sequence = t.state.audit_sequence + 1
    outcome = OK if result.accepted else DENIED if result.code in _DENIALS else REFUSED
    t.state = replace(t.state, audit_sequence=sequence)
    record = replace(record, sequence=sequence, time_ms=t.now_ms, outcome=outcome, reason=result.reason)
    t.rows.append(AppendRow(RECORDS, record))


def record_audit(t: Transition, command: RecordAudit) -> ApplyResult:
    """Numbers the command's records, and appends them to the audit log."""
    if len(command.records) > BATCH_MAX:
        raise InvalidArgument(f"an entry holds at most {BATCH_MAX} audit records", reason="BadCommand")
    last = t.state.audit_sequence
    for sequence, record in enumerate(command.records, last + 1):
        t.rows.append(AppendRow(RECORDS, replace(record, sequence=sequence)))
    t.state = replace(t.state, audit_sequence=last + len(command.records))
    return t.accepted("created")


def checkpoint_audit(t: Transition, command: CheckpointAudit) -> ApplyResult:
    """Stores a newer checkpoint, and deletes the rows before its first sequence number."""
    new, old = command.checkpoint, t.state.audit_checkpoint
    if not 1 <= new.first_sequence <= new.sequence <= t.state.audit_sequence:
        raise InvalidArgument("the checkpoint is outside the audit log", reason="BadCommand")
    if new.sequence < old.sequence or new.first_sequence < old.first_sequence:
        raise Conflict("the audit log has a newer checkpoint", reason="CheckpointSuperseded")
    # The newest checkpoint covers the whole chain. One older checkpoint per hour is kept, to locate tampering.
    if old.time_ms // _HOUR_MS == new.time_ms // _HOUR_MS:
        t.rows.append(DeleteRow(CHECKPOINTS, (old.sequence,)))
    stored: Any = new
    t.rows.append(PutRow(CHECKPOINTS, astuple(stored)))
    if new.first_sequence > old.first_sequence:
        t.rows.extend(DeleteRange(table, stop=(new.first_sequence,)) for table in DISK_TABLES)
    t.state = replace(t.state, audit_checkpoint=new)
    return t.accepted("updated")


def reset_audit(t: Transition, command: ResetAudit) -> ApplyResult:
    """Deletes all audit records and checkpoints, keeping the sequence counter."""
    last = t.state.audit_sequence
    t.rows.extend(DeleteRange(table) for table in DISK_TABLES)
    t.state = replace(t.state, audit_checkpoint=AuditCheckpoint(first_sequence=last + 1, sequence=last))
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(RecordAudit, record_audit, since=LOG_SCHEMA),
    CommandType(CheckpointAudit, checkpoint_audit, since=LOG_SCHEMA),
    CommandType(ResetAudit, reset_audit, since=LOG_SCHEMA),
)
DISK_TABLES: Final = (RECORDS, CHECKPOINTS)
