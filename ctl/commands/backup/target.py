"""Implements `backup target`, which sets, shows or removes the fabric's off-site target."""

from pathlib import Path
from typing import Annotated, Final, Literal, NamedTuple

import typer

from cloudless.api import rpc
from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import copies, external
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources.stub import Query
from cloudless.errors import FailedPrecondition
from cloudless.wording import counted

_COVER_ALL: Final = (
    "To add buckets, built and imported images and the control plane: cloudlessctl backup target --cover all"
)
TAKE_OVER: Final = "if the original fabric is gone, run: cloudlessctl backup target --take-over"
_CONTROL: Final = (
    "warning: the target gets the control plane, with the fabric's CA, so the bucket and PASSWORD together give full "
    "control of the fabric. Nodes never get the password; `--cover apps` leaves the control plane out"
)
_REGION, _SCHEDULE, _KEEP_DAYS = "us-east-1", "hourly", 14  # where the target states none


class _Flags(NamedTuple):
    """Holds the settings that the user has named. Each default means that the setting stays as it is."""

    url: str = ""
    endpoint: str = ""
    credentials_file: Path | None = None
    region: str = ""
    ca_file: Path | None = None
    schedule: str = ""
    keep_days: int | None = None
    cover: str | None = None
    take_over: bool = False


@command("target")
def target(
    app: App,
    *,
    url: Annotated[str, typer.Argument(metavar="[s3://BUCKET[/PREFIX]]")] = "",
    endpoint: external.Endpoint = "",
    credentials_file: external.OptionalCredentialsFile = None,
    region: Annotated[
        str, typer.Option("--region", metavar="REGION", help="The bucket's region.  [default: us-east-1]")
    ] = "",
    ca_file: external.CaFile = None,
    schedule: Annotated[
        str, typer.Option("--schedule", metavar="CRON", help="For volumes that have none.  [default: hourly]")
    ] = "",
    keep_days: Annotated[
        int | None,
        typer.Option("--keep-days", metavar="N", min=0, help="Days of which it keeps a snapshot.  [default: 14]"),
    ] = None,
    cover: Annotated[
        Literal["all", "apps"] | None,
        typer.Option("--cover", help="Copy everything, or only apps and volumes.  [default: all]"),
    ] = None,
    takes_over: Annotated[
        bool, typer.Option("--take-over", help="After a restore: the original fabric is gone, so continue its copies.")
    ] = False,
    remove: Annotated[bool, typer.Option("--remove", help="Make no further off-site copies.")] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Copy the present data now, and wait until it is there.")
    ] = False,
    timeout: options.Timeout = "48h",
    format: options.DataOutput = "table",
) -> None:
    """Copy the whole fabric to an external S3 bucket, or show what is copied.

    The command tests the bucket. From then on it gets every app, volume and bucket, the built and imported images, and
    the control plane with its users, policies and CA. All of it is encrypted with PASSWORD. Keep the file outside the
    fabric: with it, `machine init --recover` or `start --recover` brings the fabric back on a new machine.

    A volume or bucket keeps a destination of its own, and the label cloudless.dev/skip-snapshots=true exempts it. A
    target of an earlier release covers only apps and volumes until you give --cover all.

    On a fabric that has a target, the command changes only what you name, and the defaults do not apply.

    \b
    cloudlessctl backup target s3://backups --endpoint https://s3.example.com --credentials-file s3.env
    cloudlessctl backup target --wait
    cloudlessctl backup target --keep-days 90
    cloudlessctl backup target --credentials-file new.env
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    given = _Flags(url, endpoint.rstrip("/"), credentials_file, region, ca_file, schedule, keep_days, cover, takes_over)
    if remove and (given != _Flags() or wait):
        raise usage("--remove takes no other arguments")
    if remove:
        rpc.DeleteOffsiteTarget(app.client, pb.DeleteOffsiteTargetRequest())
        app.note("note: nothing was deleted, but scheduled snapshots in the bucket expire as newer ones are taken")
    since_ms = _since_ms(app) if wait else 0
    changes = _set(app, given) if given != _Flags() else []
    if wait:
        status = _await_present(app, timeout_ms, is_new=not since_ms or since_ms != _since_ms(app))
    else:
        status = rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest())
    data = formats.plain(status) | {"changes": changes}
    formats.print_result(app, format, data, *map(table.safe, (*changes, *_lines(status))))


def _set(app: App, given: _Flags) -> list[str]:
    """Creates or changes the off-site target, and returns a line for each change of an existing one."""
    from cloudless.backups.control_plane import remote

    status = rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest(omit_coverage=True))
    before = next((getattr(status, field) for field in ("target", "suspended") if status.HasField(field)), None)
    if before is None and not (given.url and given.endpoint and given.credentials_file):
        raise usage("a new target needs its URL, --endpoint and --credentials-file", f"write: {copies.EXAMPLE}")
    request = pb.PutOffsiteTargetRequest(target=before, keep_credentials=True)
    wanted, to = request.target, request.target.destination
    if given.endpoint not in ("", to.endpoint) and given.credentials_file is None:
        raise usage("another endpoint needs its own keys", "add --credentials-file")
    to.endpoint, to.region = given.endpoint or to.endpoint, given.region or (to.region if before else _REGION)
    if given.url:
        to.bucket, prefix = external.bucket_and_prefix(given.url)
        to.prefix = prefix.strip("/")
    if status.HasField("suspended") and _settings(wanted)["address"] == _settings(status.suspended)["address"]:
        _refuse_unfinished_restore(app, status)
        if not given.take_over:
            raise usage("this fabric was restored from that target, which its original may still use", TAKE_OVER)
    if given.cover or before is None:
        request.cover_all = given.cover != "apps"
    wanted.schedule = "" if given.schedule == _SCHEDULE else given.schedule or wanted.schedule
    wanted.keep_days = wanted.keep_days if given.keep_days is None else given.keep_days
    if given.credentials_file is not None:
        at = external.destination(
            f"s3://{to.bucket}", to.endpoint, given.credentials_file, to.region, None, is_new=True
        )
        request.credentials.update(external.credentials(at))
    if given.ca_file is not None:
        request.credentials["CA_PEM"] = remote.read_file(given.ca_file).encode()
    answer = rpc.PutOffsiteTarget(app.client, request, timeout_ms=copies.TEST_MS)
    for warning in answer.warnings:
        app.note(f"warning: {warning}")
    keep = f". Keep {given.credentials_file} outside the fabric: no copy can be read without it"
    app.note(f"note: the bucket passed its test{keep if given.credentials_file else ''}")
    after = rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest(omit_coverage=True)).target
    if after.covers_all and (given.credentials_file or not (before and before.covers_all)):
        app.note(_CONTROL)
    if given.cover == "all" and not after.covers_all:
        what = "the target is set, but covers only apps and volumes: a coordinator is of an earlier release"
        raise FailedPrecondition(what, reason="UpgradeNeeded", remedy="run `cloudlessctl upgrade`, and then this again")
    if before is None:
        return []
    old, new = _settings(before), _settings(after)
    changes = [f"Changed the {name} from {old[name]} to {new[name]}." for name in new if old[name] != new[name]]
    if status.HasField("suspended"):
        changes.append("Resumed the off-site copies.")
    return [*changes, *(f"Changed {name}." for name in answer.changed_credentials)] or ["No setting has changed."]


def _refuse_unfinished_restore(app: App, status: pb.GetOffsiteStatusResponse) -> None:
    """Raises if the fabric's restore is unfinished, because it cannot continue after the target's takeover."""
    from cloudless.ctl.resources.bucket.resource import STUB as BUCKETS
    from cloudless.problems.rules.offsite_target import unfinished_restore

    if status.lost_nodes:
        raise FailedPrecondition(
            "the restore of this fabric is not finished", reason="RestoreUnfinished", remedy="run its command again"
        )
    if problem := unfinished_restore(BUCKETS.items(app, Query(all_namespaces=True))[0]):
        raise FailedPrecondition(problem.cause, reason=problem.reason, remedy=problem.next_step)


def take_over(app: App) -> None:
    """Lets a restored fabric continue the copies of its original."""
    _set(app, _Flags(take_over=True))


def _settings(target: pb.OffsiteTarget) -> dict[str, str]:
    """Returns the target's settings as text, by name."""
    to = target.destination
    return {
        "address": f"s3://{to.bucket}/{to.prefix} at {to.endpoint}",
        "region": to.region or _REGION,
        "schedule": target.schedule or _SCHEDULE,
        "retention": counted(target.keep_days or _KEEP_DAYS, "day"),
        "coverage": "everything" if target.covers_all else "apps and volumes",
    }


def _await_present(app: App, timeout_ms: int, *, is_new: bool) -> pb.GetOffsiteStatusResponse:
    """Waits until the target has the data as it is now. A target that `is_new` gets that without a request."""
    if not is_new:
        copies.read_back(app)  # first, so that no snapshot builds on one that the bucket has lost
        _, failures = copies.take(app, Query(all_namespaces=True), timeout_ms, scheduled_only=True)
        copies.refuse_incomplete(app, failures)
    return copies.await_target(app, timeout_ms)


def _since_ms(app: App) -> int:
    """Returns since when the fabric has its target and password; 0 if it has none."""
    return int(rpc.GetOffsiteStatus(app.client, pb.GetOffsiteStatusRequest(omit_coverage=True)).target.since_ms)


def _lines(status: pb.GetOffsiteStatusResponse) -> list[str]:
    """Returns the lines that describe the target, what it covers, and what is not copied."""
    if status.HasField("suspended"):
        address = _settings(status.suspended)["address"]
        return [f"The fabric was restored from {address}, and makes no off-site copies; {TAKE_OVER}"]
    if not status.HasField("target"):
        return [f"The fabric has no off-site target. To set one: {copies.EXAMPLE}"]
    to, apps = status.target.destination, counted(status.covered_apps, "app")
    settings, volumes = _settings(status.target), counted(status.covered_volumes, "volume")
    images = set(status.images) - {gap.name for gap in status.uncovered if gap.kind == "image"}
    more = f"{counted(status.covered_buckets, 'bucket')}, {counted(len(images), 'image')} and the control plane"
    lines = [
        f"The off-site target is s3://{to.bucket}/{to.prefix} at {to.endpoint}.",
        *(f"  {name + ':':<11}{settings[name]}" for name in ("region", "schedule", "retention")),
        f"It covers {apps} and {volumes}, and later ones.",
        f"It also covers {more}." if status.target.covers_all else _COVER_ALL,
    ]
    for title, gaps in (("Not copied yet:", status.pending), ("Not covered:", status.uncovered)):
        lines += [title, *(f"  {copies.described(gap)}" for gap in gaps)] if gaps else []
    return lines
