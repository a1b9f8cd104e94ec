"""The golden log of the audit log's entries: schema 15. Append only."""

from __future__ import annotations

from cloudless.coordinator.access.core.audit import CheckpointAudit, RecordAudit, ResetAudit
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.fsm import log_entry
from cloudless.core.access.audit import AuditCheckpoint, AuditRecord
from cloudless.core.model import Role, RoleBinding, User

_START_MS = 1_700_000_000_000


def entries() -> list[bytes]:
    write = AuditRecord(actor="user/a", action="PutUser", resource="user/bob", source="192.0.2.1", coordinator="c1")
    denial = AuditRecord(
        0, _START_MS, "user/b", "t1", "Exec", "shop", "replica/r", "::1", "c2", "denied", "RoleRequired", "d", "r", 7
    )
    put = c.PutUser(User("bob", (RoleBinding(Role.ADMIN, "*"),)))
    requests: tuple[tuple[str, c.Command, AuditRecord | None], ...] = (
        ("one", put, write),
        ("one", put, write),  # a retry
        ("two", c.RevokeUser("nobody"), write),  # refused
        ("three", RecordAudit((denial, denial)), None),
        ("four", CheckpointAudit(AuditCheckpoint(1, "", 3, "c", _START_MS, "s", "pem")), None),
        ("five", CheckpointAudit(AuditCheckpoint(3, "b", 4, "d", _START_MS + 3_600_000, "s", "pem")), None),
        ("six", CheckpointAudit(AuditCheckpoint(1, "", 4, "d", _START_MS, "s", "pem")), None),  # superseded
        ("seven", CheckpointAudit(AuditCheckpoint(3, "b", 5, "e", _START_MS, "s", "pem")), None),  # beyond the end
        ("eight", ResetAudit(), write),
    )
    return [
        log_entry.encode(log_entry.Entry(schemas.SCHEMA, request_id, _START_MS, "user/a", command, audit=record))
        for request_id, command, record in requests
    ]
