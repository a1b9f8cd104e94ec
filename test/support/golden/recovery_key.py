"""The golden log of the recovery key."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.backups.control_plane.recovery_key import SealingKey
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.recovery.keys.state import SetRecoveryKey


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    first, second = (SealingKey(letter * 32, letter.upper() * 32, b"s" * 32) for letter in (b"a", b"b"))
    yield "user/alice", SetRecoveryKey(first, second.id)  # rejected: there is no key to replace
    yield "system/bootstrap", SetRecoveryKey(first)
    yield "user/alice", SetRecoveryKey(first)  # unchanged
    yield "user/alice", SetRecoveryKey(second)  # rejected: there is a key
    yield "user/alice", SetRecoveryKey(second, first.id)
