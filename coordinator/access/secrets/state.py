"""Stores secrets. The proposer encrypts the values; this module never decrypts them.

The proposer encrypts the data for the secret's next version under the current master key. If either has changed when
the entry is applied, it is rejected with a conflict (`DecidedBefore`) and the proposer encrypts again.
"""

from typing import Final

from cloudless.coordinator.access.secrets import access_tokens, consumers, history, master_keys, rotation, sealed_keys
from cloudless.coordinator.access.secrets.table import TABLE, master_key_of, sealed_before
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, Secret, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label, is_dns_name
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted

SECRETS_MAX: Final = 5_000  # a single-entry rotation carries the data keys of all secrets
SEALED_BYTES_MAX: Final = 2**20 + 80 * 2**10  # the values, their keys and the encoding
TABLES: Final = (access_tokens.TABLE, master_keys.TABLE, sealed_keys.TABLE)


@quick_frozen
class PutSecret(Command):
    """Creates or replaces a secret. Apply sets its `revision` and timestamps.

    `sealed` belongs to the current version or the next one. If the secret has changed since the data was encrypted, the
    entry is rejected and the proposer encrypts again.
    """

    secret: Secret = Secret()
    sealed: SealedData = SealedData()  # from schema 15, empty keeps the stored data
    history_max: int = 0  # the number of earlier versions to keep; 0: an entry of a schema before 15
    based_on: int | None = None  # the revision that the proposer saw; 0: no secret; None: any


@quick_frozen
class DeleteSecret(Command):
    namespace: str = ""
    name: str = ""


def put_secret(t: Transition, command: PutSecret) -> ApplyResult:
    """Stores a secret's next version and restarts its consumers, or updates only its settings."""
    secret, sealed = command.secret, command.sealed
    metadata = secret.metadata
    if not is_dns_name(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no secret's name", reason="BadName")
    before = t.state.table(SecretRecord).get((metadata.namespace, metadata.name))
    if command.based_on not in (None, 0 if before is None else before.secret.revision):
        raise sealed_before(f"secret {metadata.namespace}/{metadata.name}")
    if command.based_on and before is not None and not sealed.data:
        return _same_data(t, before, secret)
    bytes_max = SEALED_BYTES_MAX if command.history_max else history.ALLOWANCE_BYTES
    if not sealed.data or not sealed.data_key or len(sealed.data) > bytes_max:
        raise InvalidArgument(f"secret {metadata.name} has no data, or too much", reason="BadSecret")
    if before is not None and before.sealed.data == sealed.data:
        return _same_data(t, before, secret)
    if before is not None and before.secret.immutable:
        raise immutable(metadata)
    version = 0 if before is None else before.secret.version
    if secret.version != version + 1 or sealed.master_key != master_key_of(t.state):
        raise sealed_before(f"secret {metadata.namespace}/{metadata.name} or the master key")
    if before is None and len(t.state.table(SecretRecord)) >= SECRETS_MAX:
        raise ResourceExhausted(
            f"there are {len(t.state.table(SecretRecord))} secrets, and no more are kept",
            reason="TooManySecrets",
            remedy="delete some that nothing uses",
        )
    created_at_ms = t.now_ms if before is None else before.secret.created_at_ms
    made = replace(secret, created_at_ms=created_at_ms, updated_at_ms=t.now_ms)
    t.put(TABLE, history.succeed(t.state, before, SecretRecord(made, sealed), history_max=command.history_max))
    change = "created" if before is None else "updated"
    _emit(t, metadata, change, f"has version {secret.version} now")
    consumers.restart(t, made)
    return t.accepted(change)


def _same_data(t: Transition, before: SecretRecord, secret: Secret) -> ApplyResult:
    """Updates a secret whose values stay; only its metadata, audiences, immutability and expiry can change."""
    known = before.secret
    after = replace(
        known,
        metadata=secret.metadata,
        audiences=secret.audiences,
        immutable=secret.immutable,
        expires_at_ms=secret.expires_at_ms,
    )
    if after == known:
        return t.accepted("unchanged", revision=known.revision)
    only_metadata = after == replace(known, metadata=secret.metadata)
    if known.immutable and not only_metadata:
        raise immutable(secret.metadata)
    t.put(TABLE, replace(before, secret=replace(after, updated_at_ms=t.now_ms)))
    what = "labels or annotations" if only_metadata else "audiences, immutability or expiry"
    _emit(t, secret.metadata, "updated", f"has other {what}")
    return t.accepted("updated")


def immutable(metadata: Metadata) -> FailedPrecondition:
    """Returns the error for a change to an immutable secret."""
    return FailedPrecondition(
        f"secret {metadata.namespace}/{metadata.name} is immutable: only its labels and annotations can change",
        reason="Immutable",
        remedy="use another name, or delete it first",
    )


def delete_secret(t: Transition, command: DeleteSecret) -> ApplyResult:
    """Deletes the secret with its history and access tokens, and emits a security event."""
    before = t.state.table(SecretRecord).get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"secret {command.namespace}/{command.name} does not exist", reason="SecretMissing")
    t.remove(TABLE, (command.namespace, command.name))
    access_tokens.remove_all(t, (command.namespace, command.name))
    _emit(t, before.secret.metadata, "deleted", "deleted", severity=Severity.WARNING)
    return t.accepted("deleted")


def _emit(
    t: Transition, metadata: Metadata, change: str, description: str, *, severity: Severity = Severity.INFO
) -> None:
    resource = f"secret/{metadata.namespace}/{metadata.name}"
    t.emit(f"security.secret_{change}", resource, description, namespace=metadata.namespace, severity=severity)


COMMANDS: Final = (
    CommandType(PutSecret, put_secret, since=5),
    CommandType(DeleteSecret, delete_secret, since=5),
    *rotation.COMMANDS,
    *master_keys.COMMANDS,
    *access_tokens.COMMANDS,
)
