"""Secrets become fact as they were sealed: nothing here can be read, and nothing is decrypted.

Who proposes has encrypted the data for the version that follows, under the master key in use. Where either moved on,
the entry is refused as a conflict (`DecidedBefore`), and sealed again.
"""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.commands import DeleteSecret, PutSecret, RotateMasterKey
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.policies import DECIDED_BEFORE
from cloudless.core.labels import is_dns_label
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, InvalidArgument, NotFound, ResourceExhausted

SECRETS_MAX: Final = 5_000  # a rotation has the data keys of all in one entry
SEALED_BYTES_MAX: Final = 80 * 2**10


def put_secret(t: Transition, command: PutSecret) -> ApplyResult:
    secret, sealed = command.secret, command.sealed
    metadata = secret.metadata
    if not is_dns_label(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no secret's name", reason="BadName")
    if not sealed.data or not sealed.data_key or len(sealed.data) > SEALED_BYTES_MAX:
        raise InvalidArgument(f"secret {metadata.name} has no data, or too much", reason="BadSecret")
    before = t.state.secrets.get((metadata.namespace, metadata.name))
    if before is not None and before.sealed.data == sealed.data:
        return _same_data(t, before, secret)
    version = 0 if before is None else before.secret.version
    if secret.version != version + 1 or sealed.master_key != t.state.master_key:
        raise _sealed_before(f"secret {metadata.namespace}/{metadata.name} or the master key")
    if before is None and len(t.state.secrets) >= SECRETS_MAX:
        raise ResourceExhausted(
            f"there are {len(t.state.secrets)} secrets, and no more are kept",
            reason="TooManySecrets",
            remedy="delete some that nothing uses",
        )
    created_at_ms = t.now_ms if before is None else before.secret.created_at_ms
    made = replace(secret, created_at_ms=created_at_ms, updated_at_ms=t.now_ms)
    t.put_secret(SecretRecord(made, sealed))
    word = "created" if before is None else "updated"
    _tell(t, metadata, word, f"has version {secret.version} now")
    return t.accepted(word)


def _same_data(t: Transition, before: SecretRecord, secret: Secret) -> ApplyResult:
    """What was sealed is what is stored; only the metadata can be new."""
    known = before.secret
    if known.metadata == secret.metadata:
        return t.accepted("unchanged", revision=known.revision)
    t.put_secret(replace(before, secret=replace(known, metadata=secret.metadata, updated_at_ms=t.now_ms)))
    _tell(t, secret.metadata, "updated", "has other labels or annotations")
    return t.accepted("updated")


def delete_secret(t: Transition, command: DeleteSecret) -> ApplyResult:
    before = t.state.secrets.get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"secret {command.namespace}/{command.name} does not exist", reason="SecretMissing")
    t.remove_secret(command.namespace, command.name)
    _tell(t, before.secret.metadata, "deleted", "deleted", severity=Severity.WARNING)
    return t.accepted("deleted")


def rotate_master_key(t: Transition, command: RotateMasterKey) -> ApplyResult:
    """All data keys at once, or none: no secret ever needs a master key that is not in use."""
    given = {(each.namespace, each.name): each for each in command.data_keys}
    known = {key: record.secret.revision for key, record in t.state.secrets.items()}
    if (
        command.master_key != t.state.master_key + 1
        or {key: each.revision for key, each in given.items()} != known
        or not all(each.data_key for each in command.data_keys)
    ):
        raise _sealed_before("a secret or the master key")
    secrets = t.state.secrets.mutate()
    for key, record in t.state.secrets.items():
        sealed = replace(record.sealed, data_key=given[key].data_key, master_key=command.master_key)
        secrets[key] = replace(record, sealed=sealed)
    t.rotate_master_key(command.master_key, secrets.finish())
    t.emit(
        "security.master_key_rotated",
        "cluster",
        f"master key {command.master_key} wraps the data keys of {len(given)} secrets",
        severity=Severity.WARNING,
    )
    return t.accepted("updated")


def _sealed_before(what: str) -> Conflict:
    return Conflict(f"{what} has changed since this was sealed", reason=DECIDED_BEFORE, remedy="repeat the change")


def _tell(
    t: Transition, metadata: Metadata, word: str, description: str, *, severity: Severity = Severity.INFO
) -> None:
    resource = f"secret/{metadata.namespace}/{metadata.name}"
    t.emit(f"security.secret_{word}", resource, description, namespace=metadata.namespace, severity=severity)
