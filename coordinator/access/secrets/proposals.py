"""Builds secret commands from the current state. Values are encrypted here, so the log, snapshots and backups never
contain plaintext.
"""

from collections.abc import Iterable, Mapping

import structlog

from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.history import HISTORY_MAX
from cloudless.coordinator.access.secrets.state import PutSecret
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.state import State
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, SecretEntry, SecretRecord, is_expired, kept_versions
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, Corrupt, FailedPrecondition, NotFound

log = structlog.get_logger(__name__)


def put_secret(
    state: State,
    envelope: Envelope,
    metadata: Metadata,
    type: str,
    data: Mapping[str, bytes],
    *,
    audiences: Iterable[str] = (),
    immutable: bool = False,
    expires_at_ms: int = 0,
) -> PutSecret:
    """Builds the command for the next version, or for the stored one with these settings if its values are the same.
    Comparing the decrypted values avoids storing a hash of them."""
    before = state.table(SecretRecord).get((metadata.namespace, metadata.name))
    wanted = Secret(metadata, type, audiences=_sorted(audiences), immutable=immutable, expires_at_ms=expires_at_ms)
    if before is not None and before.secret.type == type and _holds(envelope, before, data):
        same = replace(
            before.secret,
            metadata=metadata,
            audiences=wanted.audiences,
            immutable=immutable,
            expires_at_ms=expires_at_ms,
        )
        return PutSecret(same, based_on=same.revision)
    return _next_version(state, envelope, before, wanted, data)


def create_secret(state: State, envelope: Envelope, wanted: Secret, data: Mapping[str, bytes]) -> PutSecret:
    """Builds the command that creates a secret. Raises AlreadyExists."""
    metadata = wanted.metadata
    if (metadata.namespace, metadata.name) in state.table(SecretRecord):
        raise AlreadyExists(
            f"secret {metadata.namespace}/{metadata.name} exists",
            reason="SecretExists",
            remedy="use another name, or replace it with PutSecret",
        )
    command = _next_version(state, envelope, None, replace(wanted, audiences=_sorted(wanted.audiences)), data)
    return replace(command, based_on=0)


def update_settings(before: Secret, wanted: Secret, *, now_ms: int) -> PutSecret:
    """Builds the command that changes the settings and keeps the values. The caller has not proved that it knows them,
    so the change must not widen access. Raises FailedPrecondition (ValuesRequired, SecretExpired)."""
    if not set(wanted.audiences) <= set(before.audiences) or (before.audiences and not wanted.audiences):
        raise FailedPrecondition(
            "adding an audience, or removing the last one, gives more readers access and requires the secret's values",
            reason="ValuesRequired",
            remedy="write the secret again, with its values and all its audiences",
        )
    if wanted.expires_at_ms != before.expires_at_ms:
        refuse_expired(before, now_ms=now_ms)
    return PutSecret(wanted, based_on=before.revision)


def values_to_keep(envelope: Envelope, record: SecretRecord, wanted: Secret, *, now_ms: int) -> Mapping[str, bytes]:
    """Returns the decrypted values, for a change of single ones by a caller that may not know the others. Refuses a
    secret with audiences: a new host beside the old password would get around them. Raises FailedPrecondition
    (ValuesRequired, SecretExpired)."""
    if record.secret.audiences or wanted.audiences:
        remedy = "write the secret again, with all its values"
        raise FailedPrecondition("a secret with audiences changes as a whole", reason="ValuesRequired", remedy=remedy)
    refuse_expired(record.secret, now_ms=now_ms)
    return envelope.open(record)


def roll_back(state: State, envelope: Envelope, record: SecretRecord, version: int, *, now_ms: int) -> PutSecret:
    """Builds the command for a new version with the values of an earlier one (0: the previous one). It gets that
    version's audiences and expiry too: with the current audiences, a writer could add one to dummy values and then read
    the earlier ones. Raises NotFound (VersionNotKept), FailedPrecondition (SecretExpired)."""
    metadata, earlier = record.secret.metadata, kept_versions(record)[:-1]
    source = next((old for old in reversed(earlier) if version in (0, old.secret.version)), None)
    if source is None:
        kept = ", ".join(str(old.secret.version) for old in earlier) or "none"
        raise NotFound(
            f"secret {metadata.namespace}/{metadata.name} has no earlier version{f' {version}' if version else ''}",
            reason="VersionNotKept",
            remedy=f"its current version is {record.secret.version}; earlier ones: {kept}",
        )
    if is_expired(source.secret, now_ms=now_ms):
        raise FailedPrecondition(
            f"version {source.secret.version} of secret {metadata.namespace}/{metadata.name} has expired",
            reason="SecretExpired",
            remedy="choose another version, or write the values again",
        )
    wanted = replace(source.secret, metadata=metadata, restored_version=source.secret.version)
    command = _next_version(state, envelope, record, wanted, envelope.open(source))
    return replace(command, based_on=record.secret.revision)


def _next_version(
    state: State, envelope: Envelope, before: SecretRecord | None, wanted: Secret, data: Mapping[str, bytes]
) -> PutSecret:
    """Builds the command that stores `data`, encrypted, as the version after `before`."""
    same = _same_since(envelope, before, data) if before else {}
    entries = tuple(SecretEntry(key, len(data[key]), same.get(key, 0)) for key in sorted(data))
    secret = replace(wanted, version=1 if before is None else before.secret.version + 1, entries=entries)
    return PutSecret(secret, envelope.seal(secret, data, master_key=master_key_of(state)), HISTORY_MAX)


def _same_since(envelope: Envelope, before: SecretRecord, data: Mapping[str, bytes]) -> dict[str, int]:
    """Maps each key whose value stays to the version since which it has had it. Empty for a secret with audiences: a
    writer outside them must not learn that a guess was right."""
    try:
        old = {} if before.secret.audiences else envelope.open(before)
    except Corrupt:
        return {}
    kept = (entry for entry in before.secret.entries if entry.key in old and data.get(entry.key) == old[entry.key])
    return {entry.key: entry.same_since or before.secret.version for entry in kept}


def _sorted(audiences: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(audiences)))


def _holds(envelope: Envelope, record: SecretRecord, data: Mapping[str, bytes]) -> bool:
    """Returns whether the record's decrypted values equal `data`; False if it is unreadable."""
    try:
        return envelope.open(record) == data
    except Corrupt as error:
        log.error("secret.unreadable", cause=error.message)
        return False
