"""Problems of volume snapshots. Each names the volume, so that it keeps its id while one attempt follows another."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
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
    unread = next((each.unread for each in statuses if each.unread.since_ms), None)
    waited = span(max(1000, now_ms - unread.since_ms)) if unread else ""
    return f"its snapshots could not be read back for {waited}: {unread.cause}" if unread else ""


def has_failed(snapshot: pb.VolumeSnapshot, volume: volume_pb2.PersistentVolume) -> bool:
    """Returns whether the snapshot has failed, unless the cause was a loss from which its volume has been restored."""
    status = snapshot.status
    is_over = status.message.endswith(" is Lost") and status.started_at_ms < volume.status.fill.finished_at_ms
    return status.phase == pb.SNAPSHOT_PHASE_FAILED and not is_over


def problems(facts: Facts) -> Iterator[Problem]:
    volumes = {(each.metadata.namespace, each.metadata.name): each for each in facts.volumes if not each.deleting}
    by_volume: dict[tuple[str, str], list[pb.VolumeSnapshot]] = defaultdict(list)
    for snapshot in sorted(facts.snapshots, key=lambda each: each.created_at_ms):
        if not snapshot.deleting and (key := (snapshot.metadata.namespace, snapshot.spec.volume)) in volumes:
            by_volume[key].append(snapshot)
    for (namespace, volume), taken in by_volume.items():
        stored = [each for each in taken if each.status.phase == pb.SNAPSHOT_PHASE_READY]
        ready = [each for each in stored if each.status.reason != DATA_LOST]
        later = [each for each in taken if not ready or each.created_at_ms > ready[-1].created_at_ms]
        failed = [each for each in later if has_failed(each, volumes[namespace, volume])]
        pending = [each for each in taken if each.status.phase == pb.SNAPSHOT_PHASE_PENDING]
        left = f"the last good one is {span(facts.now_ms - ready[-1].created_at_ms)} old" if ready else "it has none"
        step = f"see `cloudlessctl describe volume {volume} -n {namespace}`"
        # `SnapshotDamaged` and the scrub's problems report the results of checks.
        if lost := list(filter(is_lost, stored)):
            cause = f"snapshot {listed([each.metadata.name for each in lost], 3)}: {lost[-1].status.message}; {left}"
            remedy = (
                "find out what deleted or changed the data, such as a lifecycle rule. A schedule takes a new snapshot; "
                f"`cloudlessctl delete volumesnapshot NAME -n {namespace}` forgets a lost one"
            )
            severity = Severity.ERROR if lost[-1] is stored[-1] else Severity.WARNING
            yield Problem(severity, "volume", volume, "SnapshotsLost", cause, remedy, namespace)
        if cause := unread_cause([each.status for each in ready[-1:]], facts.now_ms):
            remedy = "check the endpoint and its keys; `cloudlessctl backup target --wait` tries again"
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotsUnreadable", cause, remedy, namespace)
        if failed:
            cause = f"snapshot {failed[-1].metadata.name} failed: {failed[-1].status.message}; {left}"
            severity = Severity.WARNING if is_default(failed[-1]) else Severity.ERROR
            yield Problem(severity, "volume", volume, "SnapshotFailed", cause, step, namespace)
        capturing = any(each.status.phase == pb.SNAPSHOT_PHASE_CAPTURING for each in taken)
        if pending and not capturing and (waits_ms := facts.now_ms - pending[0].created_at_ms) > PENDING_MS_MAX:
            cause = f"snapshot {pending[0].metadata.name} has waited {span(waits_ms)}: {pending[0].status.message}"
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotPending", cause, step, namespace)
