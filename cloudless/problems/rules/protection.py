"""Finds problems of the copies of volumes and buckets. `snapshots` reports the snapshots of volumes that fail or
wait."""

from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import volume_pb2, volumesnapshot_pb2
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.unprotected import snapshot_policy
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy, next_due_ms
from cloudless.resources.snapshotschedule.model import DEFAULT
from cloudless.resources.volume.standby import INTERVAL_MS
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2

OVERDUE_MS: Final = 3_600_000
STANDBY_LAG_MS: Final = 15 * 60_000  # beyond its interval

_Finding = tuple[Severity, str, str, str]  # and the reason, cause and next step


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields the protection problems of ready volumes, other than copies, and of all buckets."""
    taken: dict[tuple[str, str], list[volumesnapshot_pb2.VolumeSnapshotStatus]] = defaultdict(list)
    for snapshot in facts.snapshots:
        taken[snapshot.metadata.namespace, snapshot.spec.volume].append(snapshot.status)
    for volume in facts.volumes:
        namespace, name = volume.metadata.namespace, volume.metadata.name
        if volume.deleting or volume.status.copy_of or volume.status.phase != volume_pb2.VOLUME_PHASE_READY:
            continue
        policy = snapshot_policy(volume)
        for severity, reason, cause, step in _of_volume(volume, policy, taken[namespace, name], facts.now_ms):
            yield Problem(severity, "volume", name, reason, cause, step, namespace)
    for bucket in facts.buckets:
        for severity, reason, cause, step in _of_bucket(bucket, facts.now_ms):
            yield Problem(severity, "bucket", bucket.metadata.name, reason, cause, step, bucket.metadata.namespace)


def _of_volume(
    volume: volume_pb2.PersistentVolume,
    policy: volume_pb2.SnapshotPolicy,
    snapshots: list[volumesnapshot_pb2.VolumeSnapshotStatus],
    now_ms: int,
) -> Iterator[_Finding]:
    """Yields a volume's findings: a damaged snapshot, a failed check, a skipped snapshot, a late standby."""
    status, target = volume.status, f"{volume.metadata.name} -n {volume.metadata.namespace}"
    describe = f"see `cloudlessctl describe volume {target}`"
    if status.check.damaged:
        step = f"the next snapshot is a full one; to take it now: `cloudlessctl volume snapshot {target}`"
        yield Severity.ERROR, "SnapshotDamaged", status.check.failure, step
    elif status.check.failure and policy.schedule:
        yield Severity.WARNING, "CheckFailed", status.check.failure, "fix the cause; the check is retried every hour"
    # A snapshot that was skipped for a quota or a limit leaves no record.
    if (due_ms := status.scheduled_until_ms) and policy.schedule and status.schedule != DEFAULT:
        skipped = not any(not snap.id or snap.started_at_ms >= due_ms - OVERDUE_MS for snap in snapshots)
        ready = [snap.started_at_ms for snap in snapshots if snap.phase == volumesnapshot_pb2.SNAPSHOT_PHASE_READY]
        if skipped:
            cause = f"its latest scheduled snapshot was skipped or deleted; {_latest(max(ready, default=0), now_ms)}"
            step = f"look for a quota or a limit in `cloudlessctl events -n {volume.metadata.namespace}`"
            yield Severity.WARNING, "SnapshotSkipped", cause, step
    standby, allowed_ms = status.standby, (volume.spec.standby.interval_ms or INTERVAL_MS) + STANDBY_LAG_MS
    is_wanted = volume.spec.HasField("standby") or (standby.by_default and standby.node_id)
    # The first copy of a default standby may take as long as it needs.
    is_fine = standby.current or (standby.by_default and not standby.synced_at_ms and not standby.message)
    if is_wanted and not is_fine and now_ms - (standby.synced_at_ms or volume.updated_at_ms) > allowed_ms:
        cause = f"its standby is {span(now_ms - standby.synced_at_ms)} behind"
        cause = cause if standby.synced_at_ms else "it has no usable standby"
        yield Severity.WARNING, "StandbyBehind", ": ".join(filter(None, (cause, standby.message))), describe


def _of_bucket(bucket: bucket_pb2.Bucket, now_ms: int) -> Iterator[_Finding]:
    """Yields a finding if a bucket's snapshot has failed or is overdue."""
    spec, taken = bucket.spec.snapshots, bucket.snapshots
    if not (bucket.spec.HasField("snapshots") or bucket.HasField("snapshots")):
        return
    step = f"see `cloudlessctl describe bucket {bucket.metadata.name} -n {bucket.metadata.namespace}`"
    latest, policy = _latest(taken.taken_at_ms, now_ms), BucketSnapshotPolicy(spec.schedule, spec.time_zone)
    due_ms = next_due_ms(policy, taken.taken_at_ms) if taken.taken_at_ms else bucket.updated_at_ms
    if taken.failures:
        yield Severity.ERROR, "SnapshotFailed", f"its snapshot failed: {taken.message}; {latest}", step
    elif now_ms - due_ms > OVERDUE_MS and not taken.node_id:
        cause = ": ".join(filter(None, (f"a snapshot was due {span(now_ms - due_ms)} ago", taken.message)))
        yield Severity.WARNING, "SnapshotOverdue", f"{cause}; {latest}", step


def _latest(taken_at_ms: int, now_ms: int) -> str:
    """Describes the age of the last good snapshot, or that there is none."""
    return f"the last good one is {span(now_ms - taken_at_ms)} old" if taken_at_ms else "it has none"
