"""Finds problems of volume snapshots. Each names the volume, so that it keeps its id from one attempt to the next."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volumesnapshot.model import DATA_LOST, is_lost
from cloudless.wording import listed, span

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

PENDING_MS_MAX: Final = 15 * 60_000


def unread_cause(statuses: Iterable[pb.VolumeSnapshotStatus], now_ms: int) -> str:
    """Returns since when the bucket of one of these snapshots cannot be read back, or an empty string."""
    unread = next((status.unread for status in statuses if status.unread.since_ms), None)
    waited = span(max(1000, now_ms - unread.since_ms)) if unread else ""
    return f"its snapshots could not be read back for {waited}: {unread.cause}" if unread else ""


def upload_failure(snapshots: Iterable[pb.VolumeSnapshot]) -> str:
    """Returns why the newest of a volume's snapshots are not at their destination, or an empty string."""
    ready = sorted((snapshot for snapshot in snapshots if snapshot.status.root), key=lambda ready: -ready.status.id)
    behind = takewhile(lambda snapshot: snapshot.status.HasField("upload"), ready)
    failed = next((snapshot for snapshot in behind if snapshot.status.upload.failure), None)
    return f"snapshot {failed.metadata.name} is not off-site yet: {failed.status.upload.failure}" if failed else ""


def has_failed(snapshot: pb.VolumeSnapshot, volume: volume_pb2.PersistentVolume) -> bool:
    """Returns whether the snapshot has failed, unless the cause was a loss from which its volume has been restored."""
    status = snapshot.status
    is_over = status.message.endswith(" is Lost") and status.started_at_ms < volume.status.fill.finished_at_ms
    return status.phase == pb.SNAPSHOT_PHASE_FAILED and not is_over


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields, per volume, problems for lost, unreadable, failed, not uploaded and long-pending snapshots."""
    volumes = {
        (volume.metadata.namespace, volume.metadata.name): volume for volume in facts.volumes if not volume.deleting
    }
    by_volume: dict[tuple[str, str], list[pb.VolumeSnapshot]] = defaultdict(list)
    for snapshot in sorted(facts.snapshots, key=lambda snapshot: snapshot.created_at_ms):
        if not snapshot.deleting and (key := (snapshot.metadata.namespace, snapshot.spec.volume)) in volumes:
            by_volume[key].append(snapshot)
    for (namespace, volume), taken in by_volume.items():
        stored = [snapshot for snapshot in taken if snapshot.status.phase == pb.SNAPSHOT_PHASE_READY]
        ready = [snapshot for snapshot in stored if snapshot.status.reason != DATA_LOST]
        later = [snapshot for snapshot in taken if not ready or snapshot.created_at_ms > ready[-1].created_at_ms]
        failed = [snapshot for snapshot in later if has_failed(snapshot, volumes[namespace, volume])]
        pending = [snapshot for snapshot in taken if snapshot.status.phase == pb.SNAPSHOT_PHASE_PENDING]
        left = f"the last good one is {span(facts.now_ms - ready[-1].created_at_ms)} old" if ready else "it has none"
        step = f"see `cloudlessctl describe volume {volume} -n {namespace}`"
        # `SnapshotDamaged` and the scrub's problems report the results of checks.
        if lost := list(filter(is_lost, stored)):
            names = listed([snapshot.metadata.name for snapshot in lost], 3)
            cause = f"snapshot {names}: {lost[-1].status.message}; {left}"
            remedy = (
                "find out what deleted or changed the data, such as a lifecycle rule. A schedule takes a new snapshot; "
                f"`cloudlessctl delete volumesnapshot NAME -n {namespace}` forgets a lost one"
            )
            severity = Severity.ERROR if lost[-1] is stored[-1] else Severity.WARNING
            yield Problem(severity, "volume", volume, "SnapshotsLost", cause, remedy, namespace)
        if cause := unread_cause([snapshot.status for snapshot in ready[-1:]], facts.now_ms):
            remedy = "check the endpoint and its keys; `cloudlessctl backup target --wait` tries again"
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotsUnreadable", cause, remedy, namespace)
        if cause := upload_failure(stored):
            remedy = (
                "check the endpoint and its keys; the fabric retries, and `cloudlessctl backup now` does so at once"
            )
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotNotOffsite", cause, remedy, namespace)
        if failed:
            cause = f"snapshot {failed[-1].metadata.name} failed: {failed[-1].status.message}; {left}"
            severity = Severity.WARNING if is_default(failed[-1]) else Severity.ERROR
            yield Problem(severity, "volume", volume, "SnapshotFailed", cause, step, namespace)
        capturing = any(snapshot.status.phase == pb.SNAPSHOT_PHASE_CAPTURING for snapshot in taken)
        if pending and not capturing and (waits_ms := facts.now_ms - pending[0].created_at_ms) > PENDING_MS_MAX:
            cause = f"snapshot {pending[0].metadata.name} has waited {span(waits_ms)}: {pending[0].status.message}"
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotPending", cause, step, namespace)
