"""Declares the on-disk tables and the commands of the audit log."""

import dataclasses
from typing import Any, Final

from msgspec.structs import astuple

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.disk_table import DiskTable, Row
from cloudless.core.access.audit import AuditCheckpoint, AuditRecord, chain_hash
from cloudless.core.quick import quick_frozen

LOG_SCHEMA: Final = 15
BATCH_MAX: Final = 1000  # records per command


@quick_frozen
class RecordAudit(Command):
    """Appends the records of calls that wrote no entry of their own."""

    records: tuple[AuditRecord, ...] = ()


@quick_frozen
class CheckpointAudit(Command):
    """Stores a checkpoint, and deletes the records before its `first_sequence`."""

    checkpoint: AuditCheckpoint = AuditCheckpoint()


@quick_frozen
class ResetAudit(Command):
    """Deletes all records and checkpoints. The next record begins a new chain, and continues the numbering."""


def _columns(cls: Any) -> dict[str, type]:
    return {field.name: type(field.default) for field in dataclasses.fields(cls)}


def _chained(last: Row | None, record: Any) -> Row:
    """Returns a record's row, with a hash that chains it to the `last` row."""
    fields = astuple(record)[:-1]
    return (*fields, chain_hash("" if last is None else last[-1], fields))


# No secondary index: maintaining one would cost more than writing the row. Queries scan a bounded range per page.
RECORDS: Final = DiskTable("audit", _columns(AuditRecord), key=("sequence",), derive=_chained)
CHECKPOINTS: Final = DiskTable("audit_checkpoints", _columns(AuditCheckpoint), key=("sequence",))
