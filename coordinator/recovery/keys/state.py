"""Stores the sealing part of the fabric's recovery key."""

from typing import Final

from cloudless.backups.control_plane.recovery_key import SealingKey
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict

SCHEMA: Final = 17
_FORMER_MAX: Final = 32
_NAME: Final = "recovery-key"


@quick_frozen
class RecoveryKeyRecord:
    metadata: Metadata = Metadata()
    revision: int = 0
    key: SealingKey = SealingKey()
    former_ids: tuple[str, ...] = ()


@quick_frozen
class SetRecoveryKey(Command):
    key: SealingKey = SealingKey()
    replaces: str = ""


TABLE: Final = Table(kind="recovery-key", record=RecoveryKeyRecord, field="recovery_keys", since=11)


def recovery_key_of(state: State) -> RecoveryKeyRecord | None:
    return state.table(RecoveryKeyRecord).get(("", _NAME))


def set_recovery_key(t: Transition, command: SetRecoveryKey) -> ApplyResult:
    """Stores the new recovery key and remembers the former id; `replaces` must name the current key."""
    present = recovery_key_of(t.state)
    if present is not None and present.key == command.key:
        return t.accepted("unchanged")
    if command.replaces != (present.key.id if present else ""):
        raise Conflict(
            f"the fabric's recovery key is {present.key.id}" if present else "the fabric has no recovery key",
            reason="RecoveryKeyChanged",
            remedy="see `cloudlessctl backup key --help`",
        )
    former = (*present.former_ids, present.key.id)[-_FORMER_MAX:] if present else ()
    t.put(TABLE, RecoveryKeyRecord(Metadata(name=_NAME, namespace=""), key=command.key, former_ids=former))
    action = "replaced" if present else "created"
    t.emit(f"cluster.recovery_key_{action}", "cluster", f"recovery key {action}: {command.key.id}")
    return t.accepted("updated" if present else "created")


COMMANDS: Final = (CommandType(SetRecoveryKey, set_recovery_key, since=SCHEMA),)
