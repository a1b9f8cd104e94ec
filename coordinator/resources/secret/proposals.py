"""Builds secret commands from the current state. Values are encrypted here, so the log, snapshots and backups never
contain plaintext.
"""

from __future__ import annotations

from collections.abc import Mapping

import structlog

from cloudless.coordinator.core.state import State
from cloudless.coordinator.resources.secret.encryption import Envelope
from cloudless.coordinator.resources.secret.rotation import RewrappedKey, RotateMasterKey
from cloudless.coordinator.resources.secret.state import PutSecret
from cloudless.coordinator.resources.secret.table import master_key_of
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, SecretEntry, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import Corrupt

log = structlog.get_logger(__name__)


def put_secret(state: State, envelope: Envelope, metadata: Metadata, type: str, data: Mapping[str, bytes]) -> PutSecret:
    """The next version; or the one that there is, as it was sealed, where the data is the same: no hash of it has to be
    stored to know it again."""
    before = state.table(SecretRecord).get((metadata.namespace, metadata.name))
    if before is not None and before.secret.type == type and _holds(envelope, before, data):
        return PutSecret(replace(before.secret, metadata=metadata), before.sealed)
    entries = tuple(SecretEntry(key, len(data[key])) for key in sorted(data))
    secret = Secret(metadata, type, 1 if before is None else before.secret.version + 1, entries)
    return PutSecret(secret, envelope.seal(secret, data, master_key=master_key_of(state)))


def change(state: State, command: PutSecret) -> str:
    """What the command would do: `created`, `updated` or `unchanged`."""
    metadata = command.secret.metadata
    before = state.table(SecretRecord).get((metadata.namespace, metadata.name))
    if before is None:
        return "created"
    return "unchanged" if before == SecretRecord(command.secret, command.sealed) else "updated"


def rotate_master_key(state: State, envelope: Envelope) -> RotateMasterKey:
    """The next master key, and every data key under it. Raises Corrupt (SecretUnreadable): a secret that nobody can
    read any more has to be deleted or written first."""
    number = master_key_of(state) + 1
    keys = []
    for (namespace, name), record in sorted(state.table(SecretRecord).items()):
        data_key = envelope.rewrapped(record, master_key=number)
        keys.append(RewrappedKey(namespace, name, record.secret.revision, data_key))
    return RotateMasterKey(number, tuple(keys))


def _holds(envelope: Envelope, record: SecretRecord, data: Mapping[str, bytes]) -> bool:
    try:
        return envelope.open(record) == data
    except Corrupt as error:
        log.error("secret.unreadable", cause=error.message)
        return False
