"""Stores secrets. The proposer encrypts the values; this module never decrypts them.

The proposer encrypts the data for the secret's next version under the current master key. If either has changed when
the entry is applied, it is rejected with a conflict (`DecidedBefore`) and the proposer encrypts again.
"""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.labels import is_dns_label, is_dns_name
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, Secret, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, InvalidArgument, NotFound, ResourceExhausted

SECRETS_MAX: Final = 5_000  # a rotation has the data keys of all in one entry
SEALED_BYTES_MAX: Final = 80 * 2**10


@quick_frozen
class PutSecret(Command):
    """Creates or replaces a secret, whose `revision` and times are the log's own.

    `sealed` is that of the version that there is, or that of the next one: where the secret changed since it was made,
    the entry is refused, and the proposer seals again.
    """

    secret: Secret = Secret()
    sealed: SealedData = SealedData()


@quick_frozen
class DeleteSecret(Command):
    namespace: str = ""
    name: str = ""


@quick_frozen
class RewrappedKey:
    """The data key of a secret under the next master key; `revision` is that of the secret when it was made."""

    namespace: str = ""
    name: str = ""
    revision: int = 0
    data_key: bytes = b""


@quick_frozen
class RotateMasterKey(Command):
    """The master key of this number, one above the one in use, and the data keys of all secrets under it."""

    master_key: int = 0
    data_keys: tuple[RewrappedKey, ...] = ()


def _invariants(secrets: Map[Key, SecretRecord], master_key: int) -> None:
    for key, record in secrets.items():
        number = record.sealed.master_key
        assert number == master_key, f"the data key of {key} is under master key {number}"


TABLE: Final[Table[SecretRecord]] = Table(
    kind="secret",
    record=SecretRecord,
    field="secrets",
    epoch_field="master_key",
    since=5,
    invariants=_invariants,
    metadata=lambda record: record.secret.metadata,
    with_revision=lambda record, revision: replace(record, secret=replace(record.secret, revision=revision)),
)


def master_key_of(state: State) -> int:
    """The number of the master key that wraps the data keys of all secrets."""
    return state.epoch(SecretRecord)


def put_secret(t: Transition, command: PutSecret) -> ApplyResult:
    secret, sealed = command.secret, command.sealed
    metadata = secret.metadata
    if not is_dns_name(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no secret's name", reason="BadName")
    if not sealed.data or not sealed.data_key or len(sealed.data) > SEALED_BYTES_MAX:
        raise InvalidArgument(f"secret {metadata.name} has no data, or too much", reason="BadSecret")
    before = t.state.table(SecretRecord).get((metadata.namespace, metadata.name))
    if before is not None and before.sealed.data == sealed.data:
        return _same_data(t, before, secret)
    version = 0 if before is None else before.secret.version
    if secret.version != version + 1 or sealed.master_key != master_key_of(t.state):
        raise _sealed_before(f"secret {metadata.namespace}/{metadata.name} or the master key")
    if before is None and len(t.state.table(SecretRecord)) >= SECRETS_MAX:
        raise ResourceExhausted(
            f"there are {len(t.state.table(SecretRecord))} secrets, and no more are kept",
            reason="TooManySecrets",
            remedy="delete some that nothing uses",
        )
    created_at_ms = t.now_ms if before is None else before.secret.created_at_ms
    made = replace(secret, created_at_ms=created_at_ms, updated_at_ms=t.now_ms)
    t.put(TABLE, SecretRecord(made, sealed))
    word = "created" if before is None else "updated"
    _tell(t, metadata, word, f"has version {secret.version} now")
    return t.accepted(word)


def _same_data(t: Transition, before: SecretRecord, secret: Secret) -> ApplyResult:
    """What was sealed is what is stored; only the metadata can be new."""
    known = before.secret
    if known.metadata == secret.metadata:
        return t.accepted("unchanged", revision=known.revision)
    t.put(TABLE, replace(before, secret=replace(known, metadata=secret.metadata, updated_at_ms=t.now_ms)))
    _tell(t, secret.metadata, "updated", "has other labels or annotations")
    return t.accepted("updated")


def delete_secret(t: Transition, command: DeleteSecret) -> ApplyResult:
    before = t.state.table(SecretRecord).get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"secret {command.namespace}/{command.name} does not exist", reason="SecretMissing")
    t.remove(TABLE, (command.namespace, command.name))
    _tell(t, before.secret.metadata, "deleted", "deleted", severity=Severity.WARNING)
    return t.accepted("deleted")


def rotate_master_key(t: Transition, command: RotateMasterKey) -> ApplyResult:
    """All data keys at once, or none: no secret ever needs a master key that is not in use."""
    given = {(each.namespace, each.name): each for each in command.data_keys}
    known = {key: record.secret.revision for key, record in t.state.table(SecretRecord).items()}
    if (
        command.master_key != master_key_of(t.state) + 1
        or {key: each.revision for key, each in given.items()} != known
        or not all(each.data_key for each in command.data_keys)
    ):
        raise _sealed_before("a secret or the master key")
    secrets = t.state.table(SecretRecord).mutate()
    for key, record in t.state.table(SecretRecord).items():
        sealed = replace(record.sealed, data_key=given[key].data_key, master_key=command.master_key)
        secrets[key] = replace(record, sealed=sealed)
    t.rewrite(TABLE, secrets.finish())
    t.set_epoch(TABLE, command.master_key)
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


def _schema_of(command: PutSecret) -> int:
    """Older coordinators reject names that are not DNS labels."""
    name = command.secret.metadata.name
    return 14 if is_dns_name(name) and not is_dns_label(name) else 5


COMMANDS: Final = (
    CommandType(PutSecret, put_secret, since=5, needs=_schema_of),
    CommandType(DeleteSecret, delete_secret, since=5),
    CommandType(RotateMasterKey, rotate_master_key, since=5),
)
