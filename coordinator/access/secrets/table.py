"""Defines the table of secrets. Its epoch is the number of the master key."""

from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, SecretRecord, kept_versions
from cloudless.errors import Conflict


def has_fields_of_15(secret: Secret) -> bool:
    """Returns whether the secret sets a field that needs log schema 15."""
    return bool(secret.audiences or secret.immutable or secret.expires_at_ms or secret.restored_version)


def _invariants(secrets: Map[Key, SecretRecord], master_key: int) -> None:
    """Asserts that no data key is under a later master key than the current one."""
    for key, record in secrets.items():
        number = max(version.sealed.master_key for version in kept_versions(record))
        assert number <= master_key, f"a data key of {key} is under master key {number}"


TABLE: Final[Table[SecretRecord]] = Table(
    kind="secret",
    record=SecretRecord,
    field="secrets",
    epoch_field="master_key",
    since=5,
    needs=lambda record: 9 if record.history or has_fields_of_15(record.secret) else 5,
    invariants=_invariants,
    size_bytes=lambda record: len(record.sealed.data) + sum(len(version.sealed.data) for version in record.history),
    metadata=lambda record: record.secret.metadata,
    with_revision=lambda record, revision: replace(record, secret=replace(record.secret, revision=revision)),
)


def master_key_of(state: State) -> int:
    """Returns the number of the master key for new versions. During a rotation, stored ones may be under earlier
    keys."""
    return state.epoch(SecretRecord)


def sealed_before(what: str) -> Conflict:
    """Returns the conflict that makes the proposer encrypt again, because `what` has changed meanwhile."""
    return Conflict(f"{what} has changed since this was sealed", reason=DECIDED_BEFORE, remedy="repeat the change")
