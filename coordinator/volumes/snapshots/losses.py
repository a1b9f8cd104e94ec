"""Records what a read-back has found in the bucket of a repository, and asks for snapshots that replace lost ones."""

from __future__ import annotations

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
from cloudless.coordinator.volumes.snapshots import captures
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
)
from cloudless.wording import listed


@quick_frozen
class RecordReadBack(Command):
    namespace: str = ""
    name: str = ""
    losses: tuple[SnapshotLoss, ...] = ()
    failure: str = ""  # not empty: it could not be read, and the known losses stay


def after(repository: VolumeRepository, command: RecordReadBack, *, now_ms: int) -> VolumeRepository:
    if not command.failure:
        return replace(repository, losses=command.losses, unread=None)
    since_ms = repository.unread.since_ms if repository.unread else now_ms
    return replace(repository, unread=ReadFailure(since_ms, command.failure))


def record_read_back(t: Transition, command: RecordReadBack) -> ApplyResult:
    if (before := t.state.table(VolumeRepository).get((command.namespace, command.name))) is None:
        return t.accepted("unchanged")
    t.put(REPOSITORIES, after(before, command, now_ms=t.now_ms))
    new = {each.snapshot_id for each in command.losses} - {each.snapshot_id for each in before.losses}
    stored = stored_in(t.state, command.name)
    if lost := [each for each in stored if each.status.id in new]:
        names = [each.metadata.name for each in lost]
        text = f"snapshot {listed(names, 3)}: {flaw_of(t.state, lost[-1])}"
        captures.emit(t, lost[-1], "snapshots_lost", text, Severity.ERROR)
        for running in (each for each in stored if each.status.parent in names):  # it may count on the lost packs
            if running.status.trigger is SnapshotTrigger.SCHEDULE:
                t.remove(SNAPSHOTS, SNAPSHOTS.key(running))
            else:
                captures.fail(t, running, "its bucket lost data meanwhile; take it again")
    return t.accepted("updated")


def lacks_root(state: State, repository: VolumeRepository) -> bool:
    """Returns whether the bucket has lost the root of a snapshot that still has a record."""
    rootless = {each.snapshot_id for each in repository.losses if each.object.startswith(ROOTS)}
    return any(each.status.id in rootless for each in stored_in(state, repository.metadata.name))


def replacements(state: State, *, now_ms: int) -> Iterator[Command]:
    """Asks for a snapshot of each volume with a schedule whose newest one is lost or damaged, unless one is on its way
    or waits for a retry. Call it once for each read-back, so that a bucket that loses everything costs little."""
    for key, volume in sorted(state.table(PersistentVolume).items()):
        usable = [each for each in own_snapshots(state, volume) if is_usable(each)]
        if not usable or not flaw_of(state, usable[-1]) or volume.deleting or captures.failed_schedule(state, volume):
            continue
        policy, phases = policy_of(state, volume), {each.status.phase for each in snapshots_of(state, *key)}
        if policy.schedule and policy.destination and not phases & {SnapshotPhase.PENDING, SnapshotPhase.CAPTURING}:
            yield ScheduleVolumeSnapshot(*key, now_ms)
