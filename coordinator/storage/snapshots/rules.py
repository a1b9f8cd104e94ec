"""Decides when a bucket's snapshot is due, and what a node's report changes. Pure."""

from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.api.v1 import bucket_snapshot_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets.grants import serves
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled
from cloudless.coordinator.storage.core.object_store import restored_since, usage_of
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.snapshots.state import RecordBucketSnapshots
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.errors import NotFound
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.snapshots import (
    RESTORING,
    BucketSnapshots,
    next_due_ms,
    snapshot_name,
)

SILENCE_MS: Final = 300_000  # without a report, after which another node may take over
_RETRY_MS, _RETRY_MS_MAX = 60_000, 6 * 3_600_000
_HEAD_START_MS: Final = 15_000  # of the other nodes, after a node has failed
_AHEAD_MS: Final = 60_000  # a time further in the future is from a wrong clock, and must not delay anything
_DUE_MAX: Final = 16
_MESSAGE_MAX: Final = 1000


@remembered
def awaited(buckets: list[Bucket]) -> frozenset[str]:
    """Returns the names of the `scheduled` buckets whose snapshot a user may await. Nodes learn of them without a
    heartbeat."""
    lasts = ((bucket.metadata.name, bucket.current_snapshots()) for bucket in buckets)
    return frozenset(name for name, last in lasts if not last.node_id and (last.requested or not last.started_at_ms))


def due_on(state: State, node_id: str, *, now_ms: int) -> list[str]:
    """Returns the names of up to `_DUE_MAX` buckets whose snapshot this node may begin now."""
    return [bucket.metadata.name for bucket in scheduled(state) if is_due(state, bucket, node_id, now_ms=now_ms)][
        :_DUE_MAX
    ]


def has_outgrown(state: State, bucket: Bucket) -> bool:
    """Returns whether the bucket has objects but an empty latest snapshot, as one taken right after its creation is."""
    last = bucket.current_snapshots()
    return bool(last.latest and not last.objects and not last.failures and usage_of(state, bucket).objects)


def is_due(state: State, bucket: Bucket, node_id: str, *, now_ms: int) -> bool:
    """Returns whether the node may begin a snapshot. It may replace its own, which it has lost in a restart."""
    policy, last = bucket.spec.snapshots, bucket.current_snapshots()
    # The snapshot of a half-restored bucket would pass for its newest state.
    if policy is None or RESTORING in bucket.metadata.labels or not serves(state, node_id, bucket):
        return False
    if last.node_id == node_id or last.reported_at_ms > now_ms + _AHEAD_MS:
        return True
    if last.node_id:
        runner = storage_node(state, last.node_id)
        absent = runner is None or not runner.coordinator_id or not serves(state, last.node_id, bucket)
        return absent or now_ms >= last.reported_at_ms + SILENCE_MS
    if last.requested or not last.started_at_ms or (last.failures and bucket.updated_at_ms > last.reported_at_ms):
        return True
    if has_outgrown(state, bucket):
        return True
    due_ms = next_due_ms(policy, last.started_at_ms)
    if last.failures:
        delay_ms = exponential_delay(last.failures - 1, first=_RETRY_MS, limit=_RETRY_MS_MAX)
        due_ms = min(due_ms, last.reported_at_ms + delay_ms)
        if node_id == last.failed_on:
            due_ms += _HEAD_START_MS
    return now_ms >= due_ms


def begun(
    bucket: Bucket, node_id: str, *, index: int, now_ms: int, fingerprint: str, new_repository: str
) -> BucketSnapshots:
    """Returns the bucket's snapshot status once the node has begun a snapshot. A new password needs a new repository.
    So does a restored fabric: the original may still be running, and each would delete the other's snapshots."""
    last = bucket.current_snapshots()
    if fingerprint != last.fingerprint or restored_since(last.id, index):
        last = replace(last, repository=new_repository, fingerprint=fingerprint, floor_id=0)
    return replace(
        last,
        id=max(index, last.id + 1, last.floor_id + 1),
        node_id=node_id,
        requested=False,
        started_at_ms=now_ms,
        reported_at_ms=now_ms,
        step="starting",
        done_bytes=0,
    )


def failed(last: BucketSnapshots, node_id: str, message: str, *, now_ms: int) -> BucketSnapshots:
    """Returns the snapshot status after a failure on this node."""
    text = "".join(filter(str.isprintable, message[:_MESSAGE_MAX]))
    last = replace(last, failures=last.failures + 1, failed_on=node_id, message=text)
    return replace(last, node_id="", step="", done_bytes=0, reported_at_ms=now_ms)


def password_changed(last: BucketSnapshots, secret: str) -> BucketSnapshots:
    """Returns a status in which the bucket has no snapshot, and is failing, until it has one that the new password
    opens."""
    message = f"its snapshots up to {last.latest} need the PASSWORD that secret {secret} had before it was changed"
    return replace(last, latest="", taken_at_ms=0, requested=True, failures=last.failures + 1, message=message)


def lost(last: BucketSnapshots, lacking: str) -> BucketSnapshots:
    """Returns a status in which the bucket has no snapshot, and is failing, until it has a new one that reuses
    nothing."""
    message = f"snapshot {last.latest} is lost: {lacking} is missing or was altered at its destination"
    last = replace(last, latest="", taken_at_ms=0, floor_id=last.id + 1, unread_since_ms=0)
    return replace(last, requested=True, failures=last.failures + 1, message=message)


def reported(bucket: Bucket, node_id: str, report: pb.ReportBucketSnapshotRequest, *, now_ms: int) -> BucketSnapshots:
    """Returns the bucket's snapshot status after the node's report. Raises NotFound (TaskNotAssigned)."""
    last, stage = bucket.current_snapshots(), report.stage
    if (last.node_id, last.id) != (node_id, report.id):
        raise not_assigned(bucket.metadata.name)
    last, stored = replace(last, reported_at_ms=now_ms), last.floor_id == last.id
    ended = replace(last, node_id="", step="", done_bytes=0)
    if stage == pb.BUCKET_SNAPSHOT_STAGE_RUNNING:
        return replace(last, step=report.step[:64], done_bytes=max(0, report.size_bytes))
    if stage == pb.BUCKET_SNAPSHOT_STAGE_PAUSED:
        return replace(ended, requested=last.requested or not stored)
    if stage == pb.BUCKET_SNAPSHOT_STAGE_STORED:
        return last if stored else _stored(bucket.metadata.name, last, report, now_ms)
    if stored and stage == pb.BUCKET_SNAPSHOT_STAGE_DONE:
        warning = "".join(filter(str.isprintable, report.message[:_MESSAGE_MAX]))  # such as a missing lifecycle rule
        return replace(ended, kept=max(0, report.kept), message=last.message or warning)
    if stored:  # another snapshot would not help, and the next one tries again
        after = failed(last, node_id, f"old snapshots were not deleted: {report.message}", now_ms=now_ms)
        return replace(ended, message=last.message or after.message)
    if report.reason == "SnapshotCorrupt":  # the next one trusts nothing that the destination has
        last = replace(last, floor_id=last.id + 1)
    return failed(last, node_id, f"node {node_id}: {report.message}", now_ms=now_ms)


def _stored(bucket: str, last: BucketSnapshots, report: pb.ReportBucketSnapshotRequest, now_ms: int) -> BucketSnapshots:
    """Returns the status after a snapshot was stored: it is the latest, or a failure if objects were unreadable."""
    name, last = snapshot_name(bucket, last.started_at_ms), replace(last, floor_id=last.id, kept=last.kept + 1)
    if report.unreadable:
        message = f"snapshot {name} lacks {report.unreadable} unreadable objects, such as {report.message}"
        return replace(failed(last, last.node_id, message, now_ms=now_ms), node_id=last.node_id)
    return replace(
        last,
        latest=name,
        taken_at_ms=last.started_at_ms,
        objects=max(0, report.objects),
        size_bytes=max(0, report.size_bytes),
        transferred_bytes=max(0, report.transferred_bytes),
        failures=0,
        failed_on="",
        message="",
    )


def record(bucket: Bucket, after: BucketSnapshots) -> RecordBucketSnapshots:
    """Builds the command that replaces the bucket's snapshot status with `after`."""
    return RecordBucketSnapshots(bucket.metadata.namespace, bucket.metadata.name, bucket.uid, bucket.snapshots, after)


def not_assigned(bucket: str) -> NotFound:
    return NotFound(f"this node has no snapshot of bucket {bucket[:80]!r} to take", reason="TaskNotAssigned")
