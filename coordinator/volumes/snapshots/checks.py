"""Plans and records the restore checks of volumes with a snapshot schedule."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.core.versions import schema_of_all
from cloudless.coordinator.volumes.core.checks import CHECK_SCHEMA, is_damaged, running_check
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, SNAPSHOTS, is_usable, latest_snapshot
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, SnapshotCheck, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot

INTERVAL_MS: Final = 7 * 24 * 3_600_000
RETRY_MS: Final = 3_600_000  # after a failure, or a check that has not ended
_DAMAGED: Final = "SnapshotCorrupt"


@quick_frozen
class BeginSnapshotCheck(Command):
    namespace: str = ""
    snapshot: str = ""


def plan_check(state: State, volume: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """A repository is checked after its first snapshot, and then weekly. A damaged one is not used again."""
    if schema_of_all(state) < CHECK_SCHEMA or not policy_of(state, volume).schedule:
        return
    latest = None if is_external(volume.spec) else latest_snapshot(state, volume)
    if latest is None or _checker(state, latest) != volume:
        return
    repository = state.table(VolumeRepository)[volume.metadata.namespace, latest.status.repository]
    if is_damaged(repository):
        return
    if (check := repository.check) is not None and (not check.node_id or running_check(state, repository)):
        wait_ms = RETRY_MS if check.node_id or check.failure else INTERVAL_MS
        if not deadlines.passed(deadlines.since(max(check.started_at_ms, check.finished_at_ms)) + wait_ms):
            return
    deadlines.passed(deadlines.now_ms + RETRY_MS)  # a change of the repository does not mark its volume
    yield BeginSnapshotCheck(*SNAPSHOTS.key(latest))


def begin_check(t: Transition, command: BeginSnapshotCheck) -> ApplyResult:
    snapshot = t.state.table(VolumeSnapshot).get((command.namespace, command.snapshot))
    if snapshot is None or (volume := _checker(t.state, snapshot)) is None:
        return t.accepted("unchanged")
    repository = t.state.table(VolumeRepository)[command.namespace, snapshot.status.repository]
    check = replace(
        repository.check or SnapshotCheck(),  # the last result stays until there is another
        id=t.index,
        snapshot=command.snapshot,
        node_id=volume.status.node_id,
        volume_uid=volume.status.uid,
        started_at_ms=t.now_ms,
    )
    t.put(REPOSITORIES, replace(repository, check=check))
    return t.accepted("updated")


def record_check(t: Transition, repository: VolumeRepository, status: VolumeTaskStatus, cause: str) -> None:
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
    t.put(REPOSITORIES, replace(repository, check=check))
    if failed:
        snapshot = t.state.table(VolumeSnapshot)[repository.metadata.namespace, name]
        captures.emit(t, snapshot, "check_failed", check.failure, Severity.WARNING)


def _checker(state: State, snapshot: VolumeSnapshot) -> PersistentVolume | None:
    """The snapshot's own volume, if its node can check now. That node has the data already, so it may have the key."""
    volume = state.table(PersistentVolume).get((snapshot.metadata.namespace, snapshot.spec.volume))
    if volume is None or volume.deleting or volume.status.phase is not VolumePhase.READY or not is_usable(snapshot):
        return None
    node = state.nodes[volume.status.node_id]
    able = node.state is NodeState.READY and node.device.has_feature(CHECK_FEATURE)
    return volume if able and volume.created_at_ms == snapshot.status.volume_created_at_ms else None
