"""The golden log of the off-site snapshots of a bucket."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.storage.snapshots.state import RecordBucketSnapshots
from cloudless.core.replacing import replace
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy, BucketSnapshots
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.testing.buckets import put_bucket


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    to = SnapshotDestination("https://s3.example.com", "eu", "backups", "fabric/", "offsite")
    policy = BucketSnapshotPolicy("@hourly", "Europe/Berlin", 24, 86_400_000, to)
    begun = BucketSnapshots("https://s3.example.com/backups/fabric", "a" * 32, "b" * 16, id=1, node_id="nas")
    begun = replace(begun, started_at_ms=5, reported_at_ms=6, step="copying", done_bytes=7, requested=True)
    stored = replace(begun, floor_id=1, latest="photos.1", taken_at_ms=5, objects=2, size_bytes=9, kept=1)
    failed = replace(stored, transferred_bytes=8, failures=1, failed_on="nas", message="the endpoint is away")
    yield "user/alice", put_bucket("photos", BucketSpec(snapshots=policy))
    yield "node/nas", RecordBucketSnapshots("default", "photos", 2, None, begun)  # rejected: another bucket
    yield "node/nas", RecordBucketSnapshots("default", "photos", 1, None, begun)
    yield "node/vps", RecordBucketSnapshots("default", "photos", 1, None, begun)  # rejected: decided before
    yield "node/nas", RecordBucketSnapshots("default", "photos", 1, begun, stored)
    yield "node/nas", RecordBucketSnapshots("default", "photos", 1, stored, failed)
