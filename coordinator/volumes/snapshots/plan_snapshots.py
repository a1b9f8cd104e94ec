"""Decides the next entries for the snapshots of one volume name, and for one repository."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.checks import check_of
from cloudless.coordinator.volumes.core.inventory import is_available, volumes_on
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.schedules import followed_by, is_default_local, policy_of
from cloudless.coordinator.volumes.core.scrubs import takes_scrubs
from cloudless.coordinator.volumes.core.snapshots import (
    SNAPSHOTS,
    capture_obstacle,
    history_of,
    is_needed,
    is_sealed,
    is_usable,
    latest_snapshot,
    own_snapshots,
    snapshots_of,
    stored_in,
    wanted_snapshots,
)
from cloudless.coordinator.volumes.core.standbys import standbys_of
from cloudless.coordinator.volumes.snapshots import commands as c
from cloudless.coordinator.volumes.snapshots import default_snapshots, key_holders
from cloudless.coordinator.volumes.snapshots.captures import failed_schedule
from cloudless.coordinator.volumes.snapshots.checks import plan_check
from cloudless.coordinator.volumes.snapshots.leases import plan_lease
from cloudless.coordinator.volumes.snapshots.losses import lacks_root
from cloudless.coordinator.volumes.snapshots.plan_uploads import is_local_first, plan_uploads
from cloudless.coordinator.volumes.snapshots.scrubs import plan_scrub
from cloudless.coordinator.workloads.core.reconcile.replica_groups import AHEAD_MS, Deadlines
from cloudless.core.model import NodeState
from cloudless.core.spec import Schedule
from cloudless.core.syntax import cron
from cloudless.core.syntax.quantity import format_duration
from cloudless.resources.snapshotschedule.model import TAKEN_BY
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.policy import KEEP, SnapshotPolicy
from cloudless.resources.volume.transfer import TaskProgress
from cloudless.resources.volumesnapshot.model import (
    BACKUP_NOW,
    BACKUP_NOW_KEPT,
    SnapshotPhase,
    SnapshotTrigger,
    VolumeRepository,
    VolumeSnapshot,
)

STALL_MS: Final = 600_000  # without progress, after which a task fails
_RETRY_MS: Final = 60_000
_NO_REPOSITORY: Final = VolumeRepository()
_RETRY_MS_MAX: Final = 6 * 3_600_000
_POLL_MS: Final = 2_000  # for a change of another volume, which does not mark this one


def plan_snapshots(state: State, key: Key, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the next commands for a volume's snapshots, checks and scrubs. The volume may not exist: its snapshots
    outlive it, and may be asked for before it."""
    volume, snapshots = state.table(PersistentVolume).get(key), snapshots_of(state, *key)
    unwanted = {snapshot.metadata.name for snapshot in _expired(state, volume, deadlines)} if volume else set()
    notices = {snapshot.metadata.name: notice for snapshot, notice in default_snapshots.unwanted(state, key, deadlines)}
    unwanted = (unwanted | notices.keys()) - _spared(state, volume)
    for snapshot in snapshots:
        temporary = snapshot.status.trigger is SnapshotTrigger.MOVE and SNAPSHOTS.key(snapshot) not in wanted_snapshots(
            state
        )
        orphan = snapshot.status.trigger is SnapshotTrigger.SCHEDULE and not snapshot.status.id and volume is None
        if snapshot.deleting or temporary or orphan or snapshot.metadata.name in unwanted:
            if is_needed(state, snapshot):
                deadlines.passed(deadlines.now_ms + _POLL_MS)
            else:
                yield c.DeleteVolumeSnapshot(
                    key[0], snapshot.metadata.name, snapshot.revision, notices.get(snapshot.metadata.name, "")
                )
    running = next((snapshot for snapshot in snapshots if snapshot.status.phase is SnapshotPhase.CAPTURING), None)
    if running is not None and (why := _capture_failure(state, running, volume, deadlines)):
        yield c.FailVolumeSnapshot(key[0], running.metadata.name, running.status.id, why)
    waiting = [snapshot for snapshot in snapshots if snapshot.status.phase is SnapshotPhase.PENDING]
    if volume is not None and waiting and not capture_obstacle(state, *key):
        yield c.BeginVolumeSnapshot(key[0], waiting[0].metadata.name, is_local_first(state, volume, waiting[0]))
    yield from plan_uploads(state, key, deadlines)
    if volume is None or volume.deleting:
        return
    if not any(snapshot.status.trigger is SnapshotTrigger.SCHEDULE for snapshot in waiting):
        yield from _scheduled(state, volume, deadlines)
    yield from plan_check(state, volume, deadlines)
    yield from plan_scrub(state, volume, deadlines)
    fill = None if volume.status.copy_of else volume.status.fill  # a transfer fails instead
    if fill and fill.failure and deadlines.passed(deadlines.since(fill.finished_at_ms) + _RETRY_MS):
        yield c.RetryVolumeFill(*key)


def _spared(state: State, volume: PersistentVolume | None) -> set[str]:
    """Returns the snapshots that must stay: those with a damaged file's good version, and one that a check is
    reading."""
    if volume is None or volume.deleting:
        return set()
    damaged = (copy.status.damage for copy in (volume, *standbys_of(state, volume)))
    check = check_of(state, volume)
    is_long = check is not None and takes_scrubs(state, state.nodes.get(check.node_id))
    return {name for damage in damaged if damage for name in damage.snapshots} | (
        {check.snapshot} if check and is_long else set()
    )


def schedule_of(policy: SnapshotPolicy | None) -> Schedule | None:
    return Schedule(cron=policy.schedule, time_zone=policy.time_zone) if policy and policy.schedule else None


def _scheduled(state: State, volume: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the command for a scheduled snapshot that is due. The first is due at once, several missed ones become
    one, and a failed one is retried with backoff."""
    schedule, now_ms = schedule_of(policy_of(state, volume)), deadlines.now_ms
    if schedule is None or volume.status.phase is not VolumePhase.READY:
        return
    begun = (
        snapshot.status.started_at_ms
        for snapshot in own_snapshots(state, volume)
        if snapshot.status.trigger is SnapshotTrigger.SCHEDULE
    )
    until_ms = max((volume.status.scheduled_until_ms, *(at_ms for at_ms in begun if at_ms <= now_ms)))
    due_ms = cron.next_due(schedule, until_ms) if 0 < until_ms <= now_ms + AHEAD_MS else now_ms
    if _needs_new_start(state, volume, now_ms) or _has_gone_back(state, volume, now_ms):
        due_ms = now_ms
    if (failed := failed_schedule(state, volume)) is not None:
        delay_ms = exponential_delay(failed.status.retries, first=_RETRY_MS, limit=_RETRY_MS_MAX)
        # From `until_ms` too: a retry that was skipped for a quota leaves no record.
        retry_ms = deadlines.since(max(failed.status.finished_at_ms, until_ms)) + delay_ms
        due_ms = min(due_ms or retry_ms, retry_ms)
    if due_ms is None or not deadlines.passed(due_ms):
        return
    if is_default_local(state, volume) and (
        not is_available(state, volume) or default_snapshots.obstacle(state, volume)
    ):
        deadlines.passed(now_ms + default_snapshots.RECHECK_MS)
    else:
        yield c.ScheduleVolumeSnapshot(volume.metadata.namespace, volume.metadata.name, now_ms)


def _needs_new_start(state: State, volume: PersistentVolume, now_ms: int) -> bool:
    """Returns whether the off-site target or the password has changed since a snapshot was last due."""
    target, until_ms = protection_of(state).offsite, volume.status.scheduled_until_ms
    if target is not None and policy_of(state, volume).destination == target.destination:
        return until_ms < target.since_ms <= now_ms
    return (
        not until_ms and state.table(VolumeRepository).get(_latest_repository(state, volume), _NO_REPOSITORY).stranded
    )


def _has_gone_back(state: State, volume: PersistentVolume, now_ms: int) -> bool:
    """Returns whether a restore has left the newest snapshot of an external bucket behind since one was last due. A
    restore without this fabric would take that snapshot for the present data."""
    fill = volume.status.fill
    if fill is None or not fill.snapshot_id or not volume.status.scheduled_until_ms < fill.finished_at_ms <= now_ms:
        return False
    newest = [snapshot.status for snapshot in own_snapshots(state, volume) if is_usable(snapshot)][-1:]
    is_left = any(status.history != history_of(volume) and status.id != fill.snapshot_id for status in newest)
    return is_left and policy_of(state, volume).destination is not None


def _latest_repository(state: State, volume: PersistentVolume) -> Key:
    """Returns the key of the latest snapshot's repository, with an empty name if there is none."""
    latest = latest_snapshot(state, volume)
    return volume.metadata.namespace, latest.status.repository if latest else ""


def _expired(state: State, volume: PersistentVolume, deadlines: Deadlines) -> Iterator[VolumeSnapshot]:
    """Yields the snapshots that retention deletes. It covers only those of the present schedule, because a volume may
    come to follow a shorter one without any edit of it. One that a failover needs stays."""
    policy, followed, own = policy_of(state, volume), followed_by(state, volume), own_snapshots(state, volume)
    asked = [snapshot for snapshot in own if BACKUP_NOW in snapshot.metadata.labels]
    yield from _thinned(asked, lambda ready: ready[:-BACKUP_NOW_KEPT])
    if not policy.schedule:
        return
    scheduled = [
        snapshot
        for snapshot in own
        if snapshot.status.trigger is SnapshotTrigger.SCHEDULE
        if snapshot.metadata.labels.get(TAKEN_BY) == (followed.metadata.name if followed else None)
    ]
    yield from _thinned(scheduled, lambda ready: _beyond_policy(state, volume, ready, deadlines))


def _thinned(
    series: Sequence[VolumeSnapshot], surplus: Callable[[list[VolumeSnapshot]], Iterable[VolumeSnapshot]]
) -> Iterator[VolumeSnapshot]:
    """Yields the failed snapshots of a series except its last, and the `surplus` of the ready ones. One that is only
    in the fabric so far displaces none at the destination, and one whose upload runs may finish."""
    ended = [snapshot for snapshot in series if snapshot.status.phase is not SnapshotPhase.CAPTURING]
    yield from (snapshot for snapshot in ended[:-1] if snapshot.status.phase is SnapshotPhase.FAILED)
    ready = [snapshot for snapshot in ended if snapshot.status.phase is SnapshotPhase.READY and not snapshot.deleting]
    settled = [snapshot for snapshot in ready if snapshot.status.upload is None]
    yield from surplus(settled)
    if len(settled) < len(ready):
        yield from (snapshot for snapshot in surplus(ready) if snapshot.status.upload and not snapshot.status.upload.id)


def _beyond_policy(
    state: State, volume: PersistentVolume, ready: Sequence[VolumeSnapshot], deadlines: Deadlines
) -> Iterator[VolumeSnapshot]:
    """Yields those of the volume's scheduled snapshots that its policy does not keep."""
    policy = policy_of(state, volume)
    latest, daily = latest_snapshot(state, volume), default_snapshots.daily(state, volume, ready)
    for newer, snapshot in enumerate(reversed(ready)):
        taken_at_ms = deadlines.since(snapshot.status.started_at_ms, unknown_ms=deadlines.now_ms)
        too_old = newer and policy.keep_for_ms and deadlines.passed(taken_at_ms + policy.keep_for_ms)
        if snapshot != latest and snapshot not in daily and (too_old or newer >= (policy.keep or KEEP)):
            yield snapshot


def _capture_failure(
    state: State, snapshot: VolumeSnapshot, volume: PersistentVolume | None, deadlines: Deadlines
) -> str:
    """Returns why the capture must fail (its volume, a lost node or a stall), or "" if it may go on."""
    status = snapshot.status
    if volume is None or volume.deleting or volume.status.uid != status.volume_uid:
        return "its volume was deleted"
    if volume.status.phase is not VolumePhase.READY:
        return f"its volume is {volume.status.phase}"
    if volume.status.failed_at_ms:
        return "the file system of its volume has failed"
    if state.nodes[status.node_id].state is NodeState.LOST:
        return f"node {status.node_id} is Lost"
    if not stalled(status.progress, status.started_at_ms, status.node_id, deadlines):
        return ""
    # A node runs few captures at a time, so this one may be waiting for others that advance.
    others = (other.status for held in volumes_on(state, status.node_id) for other in own_snapshots(state, held))
    moments = (
        other.progress.advanced_at_ms if other.progress else (other.finished_at_ms if other.root else 0)
        for other in others
    )
    return stalled(status.progress, max(status.started_at_ms, *moments), status.node_id, deadlines)


def stalled(progress: TaskProgress | None, since_ms: int, node_id: str, deadlines: Deadlines) -> str:
    """Returns why a task that could run from `since_ms` has failed; empty while it advances."""
    if not deadlines.passed(deadlines.since(max(since_ms, progress.advanced_at_ms if progress else 0)) + STALL_MS):
        return ""
    cause = f": {progress.message}" if progress and progress.message else ""
    return f"node {node_id} made no progress for {format_duration(STALL_MS)}{cause}"


def plan_repository(state: State, key: Key, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the commands that expire a repository's lease, and that prune or remove the repository."""
    if (repository := state.table(VolumeRepository).get(key)) is not None:
        yield from plan_lease(repository, deadlines)
    if repository is None or not repository.horizon or is_sealed(repository, repository.horizon):
        return
    if repository.destination is None and not stored_in(state, key[1]):
        yield c.PruneVolumeRepository(*key)
        return
    if lacks_root(state, repository) or (repository.stranded and stored_in(state, key[1])):
        return  # no node can read which data they need
    trusted = key_holders.pruners(state, repository)
    ready = [node_id for node_id in trusted if state.nodes[node_id].state is NodeState.READY]
    if repository.pruner in ready:
        deadlines.passed(deadlines.now_ms + _RETRY_MS)
        return
    delay_ms = exponential_delay(repository.failures, first=_RETRY_MS, limit=_RETRY_MS_MAX)
    if repository.failures and not deadlines.passed(deadlines.since(repository.failed_at_ms) + delay_ms):
        return
    if ready:
        yield c.PruneVolumeRepository(*key, ready[0])
    else:
        deadlines.passed(deadlines.now_ms + _RETRY_MS)
