"""Stores the progress and the results of a bucket's snapshots. The texts of the events are replicated state."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.buckets.keys import bucket_not_found
from cloudless.coordinator.storage.buckets.state import TABLE as _BUCKETS
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import Conflict
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.snapshots import BucketSnapshots


@quick_frozen
class RecordBucketSnapshots(Command):
    namespace: str = ""
    name: str = ""
    uid: int = 0
    before: BucketSnapshots | None = None
    after: BucketSnapshots = BucketSnapshots()


def record(t: Transition, command: RecordBucketSnapshots) -> ApplyResult:
    """Stores a bucket's snapshot state, and emits an event for a failed or completed snapshot."""
    namespace, name = key = (command.namespace, command.name)
    bucket, before, after = t.state.table(Bucket).get(key), command.before or BucketSnapshots(), command.after
    if bucket is None or bucket.uid != command.uid:
        raise bucket_not_found(namespace, name)
    if bucket.snapshots != command.before:
        raise Conflict(f"the snapshots of bucket {name} have changed", reason=DECIDED_BEFORE, remedy="try again")
    resource = f"bucket/{namespace}/{name}"
    if after.failures > before.failures:
        t.emit("bucket.snapshot_failed", resource, after.message, namespace=namespace, severity=Severity.WARNING)
    elif after.latest and after.taken_at_ms != before.taken_at_ms:
        t.emit("bucket.snapshot_ready", resource, f"{after.latest}: {after.objects} objects", namespace=namespace)
    # Without a new revision, which would make edits of the bucket conflict.
    t.rewrite(_BUCKETS, t.state.table(Bucket).set(key, replace(bucket, snapshots=after)))
    return t.accepted("updated", revision=bucket.revision)


COMMANDS: Final = (CommandType(RecordBucketSnapshots, record, since=17),)
