"""Stores buckets."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.bucket.model import Bucket, BucketSpec

BUCKETS_MAX: Final = 1000  # every coordinator holds all records in memory


@quick_frozen
class PutBucket(Command):
    metadata: Metadata = Metadata()
    spec: BucketSpec = BucketSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteBucket(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="bucket", record=Bucket, field="buckets", since=10)


def put_bucket(t: Transition, command: PutBucket) -> ApplyResult:
    metadata, spec, buckets = command.metadata, command.spec, t.state.table(Bucket)
    before = buckets.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"bucket {metadata.namespace}/{metadata.name}")
    if before is None and len(buckets) >= BUCKETS_MAX:
        raise ResourceExhausted(f"the limit of {BUCKETS_MAX} buckets is reached", reason="TooManyBuckets")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    uid = t.index if before is None else before.uid
    t.put(TABLE, Bucket(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms, uid=uid))
    return t.accepted("created" if before is None else "updated")


def delete_bucket(t: Transition, command: DeleteBucket) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(Bucket):
        raise NotFound(f"bucket {command.namespace}/{command.name} does not exist", reason="BucketNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutBucket, put_bucket, since=16),
    CommandType(DeleteBucket, delete_bucket, since=16),
)
