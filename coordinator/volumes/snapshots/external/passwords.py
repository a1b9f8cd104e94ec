"""Records whether the secret of an external repository still has the password that its snapshots need."""

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, stored_in
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeRepository
from cloudless.wording import listed


@quick_frozen
class RecordRepositoryPassword(Command):
    namespace: str = ""
    name: str = ""
    key_check: str = ""  # of the key that the secret gives now


def is_watched(repository: VolumeRepository) -> bool:
    """Returns whether the repository's password can change. That of sealed credentials cannot, and an import's secret
    is only for one restore."""
    to = repository.destination
    return to is not None and not to.is_sealed and not repository.imported_from


def is_news(repository: VolumeRepository, key_check: str) -> bool:
    """Returns whether this key check differs from what the repository's record says."""
    return not repository.key_check or repository.stranded != (key_check != repository.key_check)


def record_password(t: Transition, command: RecordRepositoryPassword) -> ApplyResult:
    """Marks a repository as stranded if its password has changed, and makes a new snapshot due."""
    repository = t.state.table(VolumeRepository).get((command.namespace, command.name))
    if repository is None or not is_news(repository, command.key_check):
        return t.accepted("unchanged")
    key_check = repository.key_check or command.key_check
    repository = replace(repository, key_check=key_check, stranded=key_check != command.key_check)
    t.put(REPOSITORIES, repository)
    ready = [snapshot for snapshot in stored_in(t.state, command.name) if snapshot.status.phase is SnapshotPhase.READY]
    if repository.stranded and ready:
        text = f"{listed([snapshot.metadata.name for snapshot in ready])}: {password_note(t.state, repository)}"
        captures.emit(t, ready[-1], "password_changed", text, Severity.WARNING)
        volume = t.state.table(PersistentVolume).get((command.namespace, ready[-1].spec.volume))
        if volume is not None:  # its next scheduled snapshot is due at once
            t.put(TABLE, replace(volume, status=replace(volume.status, scheduled_until_ms=0)))
    return t.accepted("updated")


def password_note(state: State, repository: VolumeRepository) -> str:
    """Returns which earlier password the repository's snapshots need, or "" if the present one opens them."""
    secret = repository.destination.secret if repository.destination else ""
    if repository.stranded:
        return f"needs the PASSWORD that secret {secret} had before it was changed"
    if secret in protection_of(state).earlier_passwords:
        return "without this fabric, it needs the earlier password of the off-site target"
    return ""
