"""Has the fabric copy its present data, and waits for the copies. `backup now` and `backup target --wait` use it."""

import contextlib
import functools
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import bucket_snapshot_pb2, volume_pb2
from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.commands.bucket.snapshot import await_bucket
from cloudless.ctl.commands.volume import snapshots
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.bucket.resource import STUB as BUCKETS
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import STUB as VOLUMES
from cloudless.ctl.resources.volume.resource import location
from cloudless.ctl.resources.volumesnapshot.resource import STUB as SNAPSHOTS
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, PermissionDenied
from cloudless.problems.unprotected import snapshot_policy
from cloudless.resources.snapshotschedule.model import EXEMPT
from cloudless.resources.volume.model import NO_PROTECTION
from cloudless.resources.volumesnapshot.model import BACKUP_NOW

TEST_MS: Final = 300_000  # an endpoint that does not answer takes its time to fail
EXAMPLE: Final = "cloudlessctl backup target s3://BUCKET --endpoint URL --credentials-file s3.env"
_POLL_S: Final = 0.5


def take(app: App, query: Query, timeout_ms: int, *, scheduled_only: bool = False) -> tuple[list[str], list[str]]:
    """Takes a snapshot of each volume and bucket that needs one, all at once, and waits until each is at its
    destination. Returns the resources that have one now, and why each other has none. Raises PermissionDenied."""
    volumes = [volume for volume in VOLUMES.items(app, query)[0] if _needs_one(volume, scheduled_only=scheduled_only)]
    buckets = [bucket for bucket in BUCKETS.items(app, query)[0] if _has_destination(bucket)]
    waits, done, failures = [], list[str](), list[str]()
    for kind, ask, items in (("volume", _ask_volume, volumes), ("bucket", _ask_bucket, buckets)):
        for item in items:
            with _attempt(app, kind, item, failures):
                waits.append((kind, item, ask(app, item.metadata.name)))
    for kind, item, wait in waits:
        with _attempt(app, kind, item, failures):
            wait(timeout_ms)
            done.append(_shown(kind, item))
    return done, failures


def _needs_one(volume: volume_pb2.PersistentVolume, *, scheduled_only: bool) -> bool:
    """Returns whether the volume has data of its own, and a schedule or no exemption."""
    if not volume.status.node_id or volume.deleting or volume.status.copy_of or volume.status.kept_from:
        return False
    is_exempt = volume.spec.protection == NO_PROTECTION or volume.metadata.labels.get(EXEMPT) == "true"
    return bool(snapshot_policy(volume).schedule) or not (scheduled_only or is_exempt or location(volume))


def _has_destination(bucket: Any) -> bool:
    return bool(bucket.spec.HasField("snapshots") or bucket.snapshots.location)


def _ask_volume(app: App, name: str) -> functools.partial[Any]:
    """Requests a snapshot, and returns the call that waits for it. Raises FailedPrecondition if it cannot begin."""
    record = snapshots.ask(app, name, "", {BACKUP_NOW: "true"})
    if (obstacle := record.status.message) and not obstacle.startswith("waits for"):  # as for a node that is away
        SNAPSHOTS.delete(app, app.namespace, record.metadata.name)
        raise FailedPrecondition(obstacle, reason="SnapshotFailed")
    return functools.partial(snapshots.stored, app, record)


def _ask_bucket(app: App, name: str) -> functools.partial[Any]:
    request = bucket_snapshot_pb2.RequestBucketSnapshotRequest(namespace=app.namespace, name=name)
    rpc.RequestBucketSnapshot(app.client, request)
    return functools.partial(await_bucket, app, name)


@contextlib.contextmanager
def _attempt(app: App, kind: str, item: Any, failures: list[str]) -> Iterator[None]:
    """Runs the block in the item's namespace, and appends its error to `failures`."""
    try:
        with app.in_namespace(item.metadata.namespace):
            yield
    except PermissionDenied:
        raise
    except CloudlessError as error:
        failures.append(f"{_shown(kind, item)}: {error.message}")


def _shown(kind: str, item: Any) -> str:
    return f"{kind} {item.metadata.namespace}/{item.metadata.name}"


def refuse_incomplete(app: App, failures: Sequence[str]) -> None:
    """Prints the failures, and raises FailedPrecondition (OffsiteCopyFailed) if there are any."""
    for failure in failures[1:]:
        app.note(f"error: cannot copy {failure}")
    if failures:
        remedy = "fix the cause, and run the command again"
        raise FailedPrecondition(f"cannot copy {failures[0]}", reason="OffsiteCopyFailed", remedy=remedy)


def read_back(app: App) -> None:
    """Has the coordinator read the target back, and copy the control plane again. Prints a note if it refuses."""
    try:
        rpc.ReadBackOffsiteTarget(app.client, pb.ReadBackOffsiteTargetRequest(), timeout_ms=TEST_MS)
    except (PermissionDenied, FailedPrecondition) as error:  # such as for a viewer
        app.note(f"note: the bucket was not read back now, so a recent loss may not show: {error.message}")


def await_target(app: App, timeout_ms: int) -> pb.GetOffsiteStatusResponse:
    """Waits until no copy is pending, and returns the status. Raises FailedPrecondition, DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as line:
        while True:
            status = rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest())
            if not status.HasField("target"):
                raise FailedPrecondition("the fabric has no off-site target", reason="NoTarget", remedy=EXAMPLE)
            if not status.pending:
                return status
            if failed := next((gap for gap in status.pending if gap.failed), None):
                remedy = "fix the cause; the fabric retries by itself"
                raise FailedPrecondition(f"cannot copy {described(failed)}", reason="OffsiteCopyFailed", remedy=remedy)
            first = described(status.pending[0])
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(f"there is no copy yet of {first}", remedy="the fabric continues")
            line.show(f"{len(status.pending)} to go, such as {first}")
            time.sleep(_POLL_S)


def described(gap: pb.OffsiteGap) -> str:
    """Returns a resource that has no off-site copy, and the cause, as text."""
    return f"{gap.kind} {'/'.join(filter(None, (gap.namespace, gap.name)))}".strip() + f": {gap.cause}"
