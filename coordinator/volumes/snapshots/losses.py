"""Records what a read-back has found in the bucket of a repository, and asks for snapshots that replace lost ones."""

from collections.abc import Iterator

from cloudless.backups.repository.repository import ROOTS
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    REPOSITORIES,
    SNAPSHOTS,
    flaw_of,
    is_usable,
    own_snapshots,
    snapshots_of,
    stored_in,
)
from cloudless.coordinator.volumes.snapshots import captures, uploads
from cloudless.coordinator.volumes.snapshots.commands import ScheduleVolumeSnapshot
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import (
    ReadFailure,
    SnapshotLoss,
    SnapshotPhase,
    SnapshotTrigger,
    VolumeRepository,
    VolumeSnapshot,
)
from cloudless.wording import listed


@quick_frozen
class RecordReadBack(Command):
    namespace: str = ""
    name: str = ""
    losses: tuple[SnapshotLoss, ...] = ()
    failure: str = ""  # not empty: it could not be read, and the known losses stay


def after(repository: VolumeRepository, command: RecordReadBack, *, now_ms: int) -> VolumeRepository:
    """Returns the repository as it is after this read-back."""
    if not command.failure:
        return replace(repository, losses=command.losses, unread=None)
    since_ms = repository.unread.since_ms if repository.unread else now_ms
    return replace(repository, unread=ReadFailure(since_ms, command.failure))


def record_read_back(t: Transition, command: RecordReadBack) -> ApplyResult:
    """Stores a read-back's result, reports newly lost snapshots, and aborts captures based on them."""
    if (before := t.state.table(VolumeRepository).get((command.namespace, command.name))) is None:
        return t.accepted("unchanged")
    t.put(REPOSITORIES, after(before, command, now_ms=t.now_ms))
    new = {loss.snapshot_id for loss in command.losses} - {loss.snapshot_id for loss in before.losses}
    stored = stored_in(t.state, command.name)
    if lost := [snapshot for snapshot in stored if snapshot.status.id in new]:
        names = [snapshot.metadata.name for snapshot in lost]
        text = f"snapshot {listed(names, 3)}: {flaw_of(t.state, lost[-1])}"
        captures.emit(t, lost[-1], "snapshots_lost", text, Severity.ERROR)
        for running in (
            snapshot for snapshot in stored if snapshot.status.parent in names
        ):  # it may count on the lost packs
            if running.status.upload is not None:
                record = t.state.table(VolumeSnapshot)[SNAPSHOTS.key(running)]
                uploads.fail(t, record, "its bucket lost data meanwhile")
            elif running.status.trigger is SnapshotTrigger.SCHEDULE:
                t.remove(SNAPSHOTS, SNAPSHOTS.key(running))
            else:
                captures.fail(t, running, "its bucket lost data meanwhile; take it again")
    return t.accepted("updated")


def lacks_root(state: State, repository: VolumeRepository) -> bool:
    """Returns whether the bucket has lost the root of a snapshot that still has a record."""
    rootless = {loss.snapshot_id for loss in repository.losses if loss.object.startswith(ROOTS)}
    return any(snapshot.status.id in rootless for snapshot in stored_in(state, repository.metadata.name))


def replacements(state: State, *, now_ms: int) -> Iterator[Command]:
    """Asks for a snapshot of each volume with a schedule whose newest one is lost or damaged, unless one is on its way
    or waits for a retry. Call it once for each read-back, so that a bucket that loses everything costs little."""
    for key, volume in sorted(state.table(PersistentVolume).items()):
        usable = [snapshot for snapshot in own_snapshots(state, volume) if is_usable(snapshot)]
        if not usable or not flaw_of(state, usable[-1]) or volume.deleting or captures.failed_schedule(state, volume):
            continue
        policy, phases = policy_of(state, volume), {snapshot.status.phase for snapshot in snapshots_of(state, *key)}
        if policy.schedule and policy.destination and not phases & {SnapshotPhase.PENDING, SnapshotPhase.CAPTURING}:
            yield ScheduleVolumeSnapshot(*key, now_ms)
