"""Describes the off-site snapshots of a bucket."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.quantity import format_age
from cloudless.ctl.output.table import safe
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import pair

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2


def activity(bucket: bucket_pb2.Bucket) -> str:
    """Describes the running or requested snapshot; empty if there is none."""
    last = bucket.snapshots
    if last.node_id:
        return (
            f"{last.step} on {last.node_id}, {rough_bytes(last.done_bytes)} of {rough_bytes(bucket.status.size_bytes)}"
        )
    return "waiting for a node that may read the bucket" if last.requested else ""


def data(bucket: bucket_pb2.Bucket) -> dict[str, Any]:
    """Returns the bucket's snapshot status for JSON and YAML output."""
    last = bucket.snapshots
    return {
        "location": last.location,
        "latest": last.latest,
        "takenAtMs": last.taken_at_ms,
        "objects": last.objects,
        "sizeBytes": last.size_bytes,
        "transferredBytes": last.transferred_bytes,
        "kept": last.kept,
        "node": last.node_id,
        "failures": last.failures,
        "message": last.message,
    }


def describe_snapshots(bucket: bucket_pb2.Bucket, now_ms: int) -> Iterator[str]:
    """Yields the lines on the bucket's snapshot schedule, latest snapshot and last failure."""
    from cloudless.resources.bucket.snapshots import SCHEDULE
    from cloudless.resources.volume.policy import KEEP

    policy, last = bucket.spec.snapshots, bucket.snapshots
    if not (has_own := bucket.spec.HasField("snapshots")) and not last.location:
        yield pair("Snapshots", "none; see `cloudlessctl bucket snapshot --help`")
        return
    kept_for = f", for at most {format_age(policy.keep_for_ms)}" if policy.keep_for_ms else ""
    schedule = f"{policy.schedule or SCHEDULE} ({policy.time_zone or 'UTC'})"
    kept = f"keeps {policy.keep or KEEP}{kept_for}" if has_own else "follows `cloudlessctl backup target`"
    yield pair("Snapshots", f"{schedule} to {last.location}; {kept}")
    latest = f"latest: {last.latest}, {age(last.taken_at_ms, now_ms)} ago, {last.objects} objects; {last.kept} kept"
    yield pair("", latest if last.latest else "no snapshot is complete yet")
    failed = f"failed {age(last.reported_at_ms, now_ms)} ago: " if last.failures and not last.node_id else ""
    yield from (pair("", safe(text)) for text in (activity(bucket), failed + last.message) if text)
