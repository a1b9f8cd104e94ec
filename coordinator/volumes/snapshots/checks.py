"""Plans and records the restore checks of volumes with a snapshot schedule."""

from collections.abc import Iterator
from typing import Annotated, Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.volumes.core.checks import is_damaged, running_check
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.scrubs import takes_scrubs
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, SNAPSHOTS, is_usable, latest_snapshot, stored_in
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.storage.volume_tasks import (
    CHECK_FEATURE,
    RestoreTest,
    SnapshotCheck,
    VolumeTaskState,
    VolumeTaskStatus,
)
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot
from cloudless.wording import counted

INTERVAL_MS: Final = 7 * 24 * 3_600_000
RETRY_MS: Final = 3_600_000  # after a failure, or a check that has not ended
_DAMAGED: Final = "SnapshotCorrupt"


@quick_frozen
class BeginSnapshotCheck(Command):
    namespace: str = ""
    snapshot: str = ""
    urgent: Annotated[bool, Since(19)] = False


def plan_check(state: State, volume: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the command that begins a restore check, if one is due: after a repository's first snapshot, and then
    weekly. A damaged repository is not used again."""
    if not policy_of(state, volume).schedule:
        return
    latest = latest_snapshot(state, volume)
    # The copy at the destination is the one to check.
    if latest is None or latest.status.upload is not None or checker_of(state, latest) != volume:
        return
    repository = state.table(VolumeRepository)[volume.metadata.namespace, latest.status.repository]
    if is_damaged(repository):
        return
    if (check := repository.check) is not None and (not check.node_id or running_check(state, repository)):
        is_slow = takes_scrubs(state, state.nodes.get(check.node_id))  # it reads far more than a sample
        wait_ms = RETRY_MS if (check.node_id or check.failure) and not is_slow else INTERVAL_MS
        if not deadlines.passed(deadlines.since(max(check.started_at_ms, check.finished_at_ms)) + wait_ms):
            return
    deadlines.passed(deadlines.now_ms + RETRY_MS)  # a change of the repository does not mark its volume
    yield BeginSnapshotCheck(*SNAPSHOTS.key(latest))


def begin_check(t: Transition, command: BeginSnapshotCheck) -> ApplyResult:
    """Starts a restore check of the snapshot, if it exists and a check can begin."""
    snapshot = t.state.table(VolumeSnapshot).get((command.namespace, command.snapshot))
    has_begun = snapshot is not None and begin(t, snapshot, urgent=command.urgent)
    return t.accepted("updated" if has_begun else "unchanged")


def begin(t: Transition, snapshot: VolumeSnapshot, *, urgent: bool) -> bool:
    """Begins a restore check of the snapshot, and returns whether a node can run it now."""
    if (volume := checker_of(t.state, snapshot)) is None:
        return False
    repository = t.state.table(VolumeRepository)[snapshot.metadata.namespace, snapshot.status.repository]
    check = replace(
        repository.check or SnapshotCheck(),  # the last result stays until there is another
        id=t.index,
        snapshot=snapshot.metadata.name,
        urgent=urgent,
        node_id=volume.status.node_id,
        volume_uid=volume.status.uid,
        started_at_ms=t.now_ms,
    )
    t.put(REPOSITORIES, replace(repository, check=check))
    return True


def record_check(t: Transition, repository: VolumeRepository, status: VolumeTaskStatus, cause: str) -> None:
    """Stores a finished restore check's result and emits its warnings; ignores a running one."""
    assert repository.check is not None, "a check task has a check"
    if status.state is VolumeTaskState.RUNNING:
        return
    failed, name = status.state is VolumeTaskState.FAILED, repository.check.snapshot
    check = replace(
        repository.check,
        node_id="",
        finished_at_ms=t.now_ms,
        failure=f"the restore check of snapshot {name} failed: {cause}" if failed else "",
        damaged=repository.check.damaged or (failed and status.reason == _DAMAGED),
        size_bytes=status.size_bytes,
        files=status.files,
    )
    if level(t.state) >= REVISIONS_SCHEMA:
        stored = stored_in(t.state, repository.metadata.name)
        hurt = {*check.damaged_snapshots} if not check.urgent else set()  # a scheduled check may not read their part
        names = [
            other.metadata.name
            for other in stored
            if other.status.id in status.damaged_snapshots or other.metadata.name in hurt
        ]
        check = replace(
            check, count=check.count + (not failed), repaired=status.repaired, damaged_snapshots=tuple(names)
        )
    snapshot = t.state.table(VolumeSnapshot)[repository.metadata.namespace, name]
    if status.restored_percent and not failed:
        check = replace(check, restored=RestoreTest(t.now_ms, status.restored_percent))
        tested = replace(snapshot, status=replace(snapshot.status, restored=check.restored))
        # Without a new revision, which tells since when a snapshot is ready.
        t.rewrite(SNAPSHOTS, t.state.table(VolumeSnapshot).set(SNAPSHOTS.key(snapshot), tested))
    t.put(REPOSITORIES, replace(repository, check=check))
    if failed:
        captures.emit(t, snapshot, "check_failed", check.failure, Severity.WARNING)
    elif new := [damaged for damaged in check.damaged_snapshots if damaged not in repository.check.damaged_snapshots]:
        text = f"snapshot {new[-1]}{f' and {len(new) - 1} others have' if new[1:] else ' has'} damaged files"
        captures.emit(t, snapshot, "check_failed", f"{text}; the latest snapshot is whole", Severity.WARNING)
    if check.repaired:
        text = f"{counted(check.repaired, 'chunk')} of its snapshots were damaged, and are mended; check that storage"
        captures.emit(t, snapshot, "snapshots_repaired", text, Severity.WARNING)


def checker_of(state: State, snapshot: VolumeSnapshot) -> PersistentVolume | None:
    """Returns the snapshot's own volume if its node can check it now. That node has the data, so it may have the
    key."""
    volume = state.table(PersistentVolume).get((snapshot.metadata.namespace, snapshot.spec.volume))
    if volume is None or volume.deleting or volume.status.phase is not VolumePhase.READY or not is_usable(snapshot):
        return None
    node = state.nodes[volume.status.node_id]
    able = node.state is NodeState.READY and node.device.has_feature(CHECK_FEATURE)
    able = able and (takes_scrubs(state, node) or not is_external(volume.spec))
    return volume if able and volume.created_at_ms == snapshot.status.volume_created_at_ms else None
