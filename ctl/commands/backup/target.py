"""`backup target`: sets, shows or removes the fabric's off-site target."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.progress import Progress
from cloudless.errors import DeadlineExceeded, FailedPrecondition
from cloudless.wording import counted

_TEST_MS: Final = 300_000  # an endpoint that does not answer takes its time to fail
_POLL_S: Final = 0.5
_EXAMPLE: Final = "cloudlessctl backup target s3://BUCKET --endpoint URL --credentials-file s3.env"


@command("target")
def target(
    app: App,
    *,
    url: Annotated[str, typer.Argument(metavar="[s3://BUCKET[/PREFIX]]")] = "",
    endpoint: external.Endpoint = "",
    credentials_file: external.OptionalCredentialsFile = None,
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    schedule: Annotated[
        str, typer.Option("--schedule", metavar="CRON", help="For volumes that have none.  [default: hourly]")
    ] = "",
    keep_days: Annotated[
        int, typer.Option("--keep-days", metavar="N", min=0, help="Days of which it keeps a snapshot.  [default: 14]")
    ] = 0,
    remove: Annotated[bool, typer.Option("--remove", help="Make no further off-site copies.")] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until all that it covers has a copy there.")] = False,
    timeout: options.Timeout = "48h",
    format: options.DataOutput = "table",
) -> None:
    """Copy every app and volume to an external S3 bucket, or show what is copied.

    The command tests the bucket. From then on it gets the source and secrets of every app, and the snapshots of every
    volume, also of later ones. All of it is encrypted with PASSWORD. Keep the file outside the fabric: with it,
    `backup restore-data` brings the apps back on a new one.

    A volume keeps a destination of its own, and `protection: none` exempts it. Buckets and imported or built images are
    not covered; the output lists them. To change the keys or the password, run the command again.

    \b
    cloudlessctl backup target s3://backups --endpoint https://s3.example.com --credentials-file s3.env
    cloudlessctl backup target --wait
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    if bool(url) != bool(endpoint) or bool(url) != bool(credentials_file) or ((schedule or keep_days) and not url):
        raise usage("a target needs its URL, --endpoint and --credentials-file", f"write: {_EXAMPLE}")
    if remove and (url or wait):
        raise usage("--remove takes no other arguments")
    if remove:
        rpc.DeleteOffsiteTarget(app.client, pb.DeleteOffsiteTargetRequest())
        app.note("note: nothing was deleted, but scheduled snapshots in the bucket expire as newer ones are taken")
    if credentials_file is not None:
        _set(
            app,
            url,
            endpoint,
            credentials_file,
            region,
            ca_file,
            pb.OffsiteTarget(schedule=schedule, keep_days=keep_days),
        )
    status = _copied(app, timeout_ms) if wait else rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest())
    formats.print_result(app, format, formats.plain(status), *map(table.safe, _lines(status)))


def _set(
    app: App,
    url: str,
    endpoint: str,
    credentials_file: Path,
    region: str,
    ca_file: Path | None,
    wanted: pb.OffsiteTarget,
) -> None:
    at = external.destination(url, endpoint, credentials_file, region, ca_file, is_new=True)
    to, location = wanted.destination, at.location
    to.endpoint, to.bucket, to.prefix, to.region = (
        endpoint.rstrip("/"),
        location.bucket,
        location.prefix.strip("/"),
        region,
    )
    request = pb.PutOffsiteTargetRequest(target=wanted, credentials=external.credentials(at))
    for warning in rpc.PutOffsiteTarget(app.client, request, timeout_ms=_TEST_MS).warnings:
        app.note(f"warning: {warning}")
    app.note(
        f"note: the bucket passed its test. Keep {credentials_file} outside the fabric: no copy can be read without it"
    )


def _copied(app: App, timeout_ms: int) -> pb.GetOffsiteStatusResponse:
    """Raises FailedPrecondition, DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as line:
        while True:
            status = rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest())
            if not status.HasField("target"):
                raise FailedPrecondition("the fabric has no off-site target", reason="NoTarget", remedy=_EXAMPLE)
            if not status.pending:
                return status
            if failed := next((each for each in status.pending if each.failed), None):
                remedy = "fix the cause; the fabric retries by itself"
                raise FailedPrecondition(f"cannot copy {_gap(failed)}", reason="OffsiteCopyFailed", remedy=remedy)
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(
                    f"there is no copy yet of {_gap(status.pending[0])}", remedy="the fabric continues"
                )
            line.show(f"{len(status.pending)} to go, such as {_gap(status.pending[0])}")
            time.sleep(_POLL_S)


def _gap(gap: pb.OffsiteGap) -> str:
    return f"{gap.kind} {'/'.join(filter(None, (gap.namespace, gap.name)))}: {gap.cause}"


def _lines(status: pb.GetOffsiteStatusResponse) -> list[str]:
    if not status.HasField("target"):
        return [f"The fabric has no off-site target. To set one: {_EXAMPLE}"]
    to, apps = status.target.destination, counted(status.covered_apps, "app")
    lines = [
        f"The off-site target is s3://{to.bucket}/{to.prefix} at {to.endpoint}.",
        f"It covers {apps} and {counted(status.covered_volumes, 'volume')}, and later ones.",
    ]
    for title, gaps in (("Not copied yet:", status.pending), ("Not covered:", status.uncovered)):
        lines += [title, *(f"  {_gap(each)}" for each in gaps)] if gaps else []
    return lines
