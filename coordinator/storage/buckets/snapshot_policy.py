"""Decides which snapshot policy a bucket follows. Pure."""

from collections.abc import Callable

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.protection import KEEP_DAYS, OffsiteTarget, protection_of
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.bucket.snapshots import BucketSnapshotPolicy
from cloudless.resources.snapshotschedule.model import EXEMPT


def with_policy(state: State, bucket: Bucket) -> Bucket:
    """Returns the bucket with the policy that it follows in `spec.snapshots`: its own, or else the off-site
    target's."""
    return _with_target(bucket, protection_of(state).offsite)


def _with_target(bucket: Bucket, target: OffsiteTarget | None) -> Bucket:
    """Returns the bucket with the off-site target's snapshot policy, if it qualifies and has none."""
    metadata = bucket.metadata
    if bucket.spec.snapshots is not None or target is None or not target.covers_all:
        return bucket
    if is_internal(metadata.name) or metadata.namespace == LOG_ARCHIVE[0] or metadata.labels.get(EXEMPT) == "true":
        return bucket
    policy = BucketSnapshotPolicy(keep=target.keep_days or KEEP_DAYS, destination=target.destination)
    return replace(bucket, spec=replace(bucket.spec, snapshots=policy))


def scheduled(state: State) -> list[Bucket]:
    """Returns the buckets that have a destination, as from `with_policy`, those with the oldest snapshots first."""
    return _schedules(state.table(Bucket))(protection_of(state).offsite)


@remembered
def _schedules(buckets: Map[Key, Bucket]) -> Callable[[OffsiteTarget | None], list[Bucket]]:
    """Returns a cached function that computes `scheduled` for these buckets and an off-site target."""

    @remembered
    def under(target: OffsiteTarget | None) -> list[Bucket]:
        """Returns the buckets that have a snapshot policy under this target, oldest snapshots first."""
        found = (one for bucket in buckets.values() if (one := _with_target(bucket, target)).spec.snapshots is not None)
        return sorted(found, key=lambda bucket: (bucket.current_snapshots().taken_at_ms, bucket.metadata.name))

    return under
