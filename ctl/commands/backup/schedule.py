"""`backup schedule`: creates or changes the SnapshotSchedule of a namespace or an app."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import snapshotschedule_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources.snapshotschedule.resource import STUB
from cloudless.ctl.resources.stub import Query
from cloudless.resources.volume.policy import KEEP_MAX
from cloudless.wording import counted, listed

_OF_NAMESPACE: Final = "all-volumes"


@command("schedule")
def schedule(
    app: App,
    *,
    cron: Annotated[str, typer.Argument(metavar="SCHEDULE")],
    app_name: Annotated[str, typer.Option("--app", metavar="NAME", help="Only the volumes of this app.")] = "",
    keep: Annotated[
        int, typer.Option("--keep", metavar="N", min=0, max=KEEP_MAX, help="Snapshots to keep.  [default: 7]")
    ] = 0,
    time_zone: Annotated[str, typer.Option("--time-zone", metavar="ZONE", help="Of SCHEDULE.  [default: UTC]")] = "",
    to: Annotated[str, typer.Option("--to", metavar="s3://BUCKET[/PREFIX]", help="An external bucket.")] = "",
    endpoint: Annotated[str, typer.Option("--endpoint", metavar="URL", help="Its S3 service.")] = "",
    region: Annotated[str, typer.Option("--region", metavar="NAME", help="Its region.  [default: us-east-1]")] = "",
    secret: Annotated[
        str, typer.Option("--secret", metavar="NAME", help="Has AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and PASSWORD.")
    ] = "",
) -> None:
    """Take regular snapshots of every volume in a namespace or an app.

    SCHEDULE is a cron expression. It also covers later volumes, but none with a schedule of its own or with the label
    cloudless.dev/skip-snapshots=true. The first snapshots are taken at once. Without --to, they are stored in the
    fabric's object store.

    Run it again to change the schedule; flags that you leave out keep their values. To end it, use `get
    snapshotschedules` and `delete snapshotschedule NAME`, which keeps the snapshots.

    \b
    cloudlessctl backup schedule @daily
    cloudlessctl backup schedule @hourly --app shop --keep 24
    cloudlessctl backup schedule @daily --to s3://backups --endpoint https://s3.example.com --secret backups
    """
    if to and not to.startswith("s3://"):
        raise usage("--to is not an S3 URL", "write s3://BUCKET or s3://BUCKET/PREFIX")
    request = pb.PutSnapshotScheduleRequest(expected_revision=0)
    request.metadata.name, request.metadata.namespace = app_name or _OF_NAMESPACE, app.namespace
    schedules, _ = STUB.items(app, Query(app.namespace))
    existing = next((each for each in schedules if each.spec.app == app_name), None)
    if existing is not None:
        request.metadata.CopyFrom(existing.metadata)
        request.spec.CopyFrom(existing.spec)
        request.expected_revision = existing.revision
    request.spec.app, policy = app_name, request.spec.snapshots
    policy.MergeFrom(type(policy)(schedule=cron, time_zone=time_zone, keep=keep))  # empty values change nothing
    if to or endpoint or region or secret:
        where = policy.destination
        where.MergeFrom(type(where)(endpoint=endpoint, region=region, secret=secret))
        if to:
            where.bucket, _, where.prefix = to.removeprefix("s3://").partition("/")
        if not (where.bucket and where.endpoint and where.secret):
            raise usage("an external bucket needs --to, --endpoint and --secret", "see `backup schedule --help`")
    answer = rpc.PutSnapshotSchedule(app.client, request)
    app.print(f"snapshotschedule/{request.metadata.name} {answer.changed}")
    if volumes := answer.snapshotschedule.volumes:
        app.print(f"It covers {counted(len(volumes), 'volume')}: {listed(volumes)}. See `cloudlessctl backup status`.")
    else:
        scope = f"app {app_name} in namespace {app.namespace}" if app_name else f"namespace {app.namespace}"
        app.note(f"warning: it covers no volume yet: {scope} has none without a schedule")
