"""Defines the off-site snapshots of a bucket: their policy, and what the coordinators know of them."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Schedule
from cloudless.core.violations import Violation
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy, policy_violations

SCHEDULE: Final = "@daily"  # the default
NEVER_MS: Final = 2**62
RESTORING: Final = "cloudless.dev/restoring"  # a label, whose value is the id of the snapshot that fills the bucket
WHOLE_FABRIC: Final = "fabric"  # its value from the restore of a whole fabric until a snapshot is chosen


@quick_frozen
class BucketSnapshotPolicy:
    """Specifies when snapshots of a bucket are taken, and where outside the fabric they are stored."""

    schedule: str = ""
    time_zone: str = ""
    keep: int = 0
    keep_for_ms: int = quantity("age", key="keepFor")
    destination: SnapshotDestination | None = None


@quick_frozen
class BucketSnapshots:
    """Records the state of a bucket's snapshots. It has the fields of its message in bucket.proto."""

    location: str = ""
    repository: str = ""
    fingerprint: str = ""
    floor_id: int = 0
    latest: str = ""
    taken_at_ms: int = 0
    objects: int = 0
    size_bytes: int = 0
    transferred_bytes: int = 0
    kept: int = 0
    requested: bool = False
    id: int = 0
    node_id: str = ""
    started_at_ms: int = 0
    reported_at_ms: int = 0
    step: str = ""
    done_bytes: int = 0
    failures: int = 0
    failed_on: str = ""
    message: str = ""
    unread_since_ms: Annotated[int, Since(19)] = 0


def location_of(to: SnapshotDestination) -> str:
    """Returns the destination as a URL of endpoint, bucket and prefix, without a trailing slash."""
    return f"{to.endpoint.rstrip('/')}/{to.bucket}/{to.prefix}".rstrip("/")


def snapshot_name(bucket: str, started_at_ms: int) -> str:
    return f"{bucket}.{datetime.fromtimestamp(started_at_ms // 1000, UTC):%Y%m%d-%H%M%S}"


def next_due_ms(policy: BucketSnapshotPolicy, after_ms: int) -> int:
    """Returns the next due time of the policy's or the default schedule, or NEVER_MS if there is none."""
    from cloudless.core.syntax import cron  # slow to load, and most buckets have no schedule

    return cron.next_due(Schedule(cron=policy.schedule or SCHEDULE, time_zone=policy.time_zone), after_ms) or NEVER_MS


def snapshot_violations(policy: BucketSnapshotPolicy) -> Iterator[Violation]:
    if policy.destination is None:
        remedy = "name an S3 bucket outside the fabric; inside it, `versioning: enabled` keeps earlier states"
        yield Violation("spec.snapshots.destination", "is required", remedy)
    like_a_volume = SnapshotPolicy(
        policy.schedule or SCHEDULE, policy.time_zone, policy.keep, policy.keep_for_ms, destination=policy.destination
    )
    yield from policy_violations(like_a_volume, None, None)
