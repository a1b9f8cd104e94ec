"""Defines the pure command that rotates the master key in one entry, before log schema 15 (see `master_keys`)."""

from typing import Final

from cloudless.coordinator.access.secrets.table import TABLE, master_key_of, sealed_before
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord


@quick_frozen
class RewrappedKey:
    """Holds a secret's data key under the next master key, and the secret's `revision` when it was rewrapped."""

    namespace: str = ""
    name: str = ""
    revision: int = 0
    data_key: bytes = b""


@quick_frozen
class RotateMasterKey(Command):
    """Switches to `master_key`, the current number plus one, with the data keys of all secrets rewrapped by it."""

    master_key: int = 0
    data_keys: tuple[RewrappedKey, ...] = ()


def rotate_master_key(t: Transition, command: RotateMasterKey) -> ApplyResult:
    """Replaces all data keys atomically, so that no secret ever depends on a retired master key."""
    given = {(wrapped.namespace, wrapped.name): wrapped for wrapped in command.data_keys}
    known = {key: record.secret.revision for key, record in t.state.table(SecretRecord).items()}
    if (
        command.master_key != master_key_of(t.state) + 1
        or {key: wrapped.revision for key, wrapped in given.items()} != known
        or not all(wrapped.data_key for wrapped in command.data_keys)
    ):
        raise sealed_before("a secret or the master key")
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


COMMANDS: Final = (CommandType(RotateMasterKey, rotate_master_key, since=5),)
