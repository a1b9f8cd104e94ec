"""Computes the leader's metrics about the off-site snapshots of buckets."""

import heapq
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.metrics.volume_snapshots import Sample
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.snapshots import next_due_ms

_BUCKET: Final = ("namespace", "bucket")
GAUGES: Final[Mapping[str, tuple[str, tuple[str, ...]]]] = {
    "cloudless_bucket_snapshot_age_seconds": ("Age of the latest complete snapshot of a bucket.", _BUCKET),
    "cloudless_bucket_snapshot_overdue_seconds": ("Time since a bucket's snapshot was due and not taken.", _BUCKET),
    "cloudless_bucket_snapshot_failed": ("1 if the latest snapshot of a bucket has failed.", _BUCKET),
}


def samples(state: State, *, now_ms: int, named_max: int) -> Iterator[Sample]:
    """Yields the snapshot metrics of the `named_max` most overdue buckets."""
    for bucket in heapq.nsmallest(named_max, scheduled(state), key=_due_ms):
        last, labels = bucket.current_snapshots(), (bucket.metadata.namespace, bucket.metadata.name)
        yield "cloudless_bucket_snapshot_overdue_seconds", max(0, now_ms - _due_ms(bucket)) / 1000, labels
        yield "cloudless_bucket_snapshot_failed", last.failures > 0, labels
        if last.latest:
            yield "cloudless_bucket_snapshot_age_seconds", max(0, now_ms - last.taken_at_ms) / 1000, labels


def _due_ms(bucket: Bucket) -> int:
    """Returns when the next snapshot is due, or the bucket's last change if it has no snapshot."""
    policy, last = bucket.spec.snapshots, bucket.current_snapshots()
    return next_due_ms(policy, last.taken_at_ms) if policy and last.latest else bucket.updated_at_ms
