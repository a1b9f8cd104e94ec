"""Implements `bucket snapshot`, which copies a bucket to its external destination."""

import functools
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import bucket_snapshot_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT, Wait, follow
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.bucket import snapshots
from cloudless.ctl.resources.bucket.resource import STUB
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import FailedPrecondition


@command("snapshot")
def snapshot(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="BUCKET", autocompletion=options.names_of("bucket"))],
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Copy a bucket to its external destination now, ahead of its schedule.

    A snapshot has all objects and versions. It is encrypted, and uploads only what has changed. `backup list` and
    `backup restore-data` need only the destination and its password. That is the off-site target, unless the bucket's
    spec names another:

    \b
      snapshots:
        destination: {endpoint: "https://s3.example.com", bucket: backups, secret: backups}

    The secret has AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and PASSWORD.

    \b
    cloudlessctl bucket snapshot photos
    """
    timeout_ms, shown = duration_ms(timeout, "--timeout"), f"bucket/{name}"
    request = bucket_snapshot_pb2.RequestBucketSnapshotRequest(namespace=app.namespace, name=name)
    rpc.RequestBucketSnapshot(app.client, request)

    bucket = await_bucket(app, name, timeout_ms) if wait else STUB.get(app, app.namespace, name)
    last = bucket.snapshots
    if not wait:
        formats.print_result(app, format, snapshots.data(bucket), f"{shown} snapshot requested")
        return
    if last.message:
        app.note(f"warning: {last.message}")
    sizes = f"{last.objects} objects, {rough_bytes(last.size_bytes)}, {rough_bytes(last.transferred_bytes)} added"
    formats.print_result(app, format, snapshots.data(bucket), f"snapshot {last.latest} ready: {sizes}")


def await_bucket(app: App, name: str, timeout_ms: int) -> Any:
    """Waits for the bucket's requested snapshot, and returns the bucket. Raises FailedPrecondition (SnapshotFailed),
    DeadlineExceeded."""
    read = functools.partial(STUB.get, app, app.namespace, name)
    bucket = follow(app, f"bucket/{name}", read=read, doing=snapshots.activity, timeout_ms=timeout_ms)
    if bucket.snapshots.failures or not bucket.snapshots.latest:
        message = bucket.snapshots.message or "its destination has changed"
        raise FailedPrecondition(f"the snapshot of bucket/{name} failed: {message}", reason="SnapshotFailed")
    return bucket
