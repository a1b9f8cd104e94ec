"""Defines the audit log's records and checkpoints, and the bytes that are hashed and signed, which never change."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

from cloudless.core.quick import quick_frozen

OK: Final = "ok"
STARTED: Final = "started"  # a stream was authorized
DENIED: Final = "denied"  # denied by authentication, authorization or a policy
REFUSED: Final = "refused"  # refused for any other reason
FAILED: Final = "failed"  # no result: the call timed out, was cancelled, or found no leader
OUTCOMES: Final = (OK, STARTED, DENIED, REFUSED, FAILED)

CHECKPOINT_CONTEXT: Final = b"cloudless audit checkpoint v1\n"

_HASHED: Final = "\n".join(["%s"] * 15)


@quick_frozen
class AuditRecord:
    """See audit.proto. `sequence` and `hash` are unset until the record is in the log. No text has a line break."""

    sequence: int = 0
    time_ms: int = 0
    actor: str = ""
    token_id: str = ""
    action: str = ""
    namespace: str = ""
    resource: str = ""
    source: str = ""
    coordinator: str = ""
    outcome: str = ""
    reason: str = ""
    detail: str = ""
    request_id: str = ""
    count: int = 1
    hash: str = ""


@quick_frozen
class AuditCheckpoint:
    """See audit.proto. The default value represents a log without checkpoints."""

    first_sequence: int = 1
    previous_hash: str = ""
    sequence: int = 0
    hash: str = ""
    time_ms: int = 0
    signature: str = ""
    certificates: str = ""

    @property
    def signed(self) -> bytes:
        """Returns the bytes that the checkpoint's signature covers."""
        return f"{self.first_sequence}\n{self.previous_hash}\n{self.sequence}\n{self.hash}\n{self.time_ms}".encode()


def chain_hash(previous_hash: str, fields: Sequence[object]) -> str:
    """Returns a record's hash, chained to the previous one. `fields` are all of its fields but `hash`, in order."""
    return hashlib.sha256((_HASHED % (previous_hash, *fields)).encode(errors="replace")).hexdigest()
