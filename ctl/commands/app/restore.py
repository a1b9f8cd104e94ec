"""Implements `app restore-points` and `app restore`."""

from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_update_pb2
from cloudless.api.v1 import restore_point_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, past_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.app.revisions import KeepClosed, Name
from cloudless.ctl.commands.app.update import conclude
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.ctl.output.times import age, instant, instant_and_age, local_time
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.resources.app.restore_point import IN_FABRIC, OFFSITE

_CHECK_MS: Final = 600_000  # the coordinator has each snapshot read, and waits for the nodes' reports
_ROUND_MS: Final = 60_000
_STORED: Final = {OFFSITE: "off-site", IN_FABRIC: "in the fabric"}
_HEADINGS: Final = ("ID", "TAKEN", "AGE", "REVISION", "VOLUMES", "SIZE", "STORED", "TESTED")


@command("restore-points")
def restore_points(app: App, *, name: Name, format: options.DataOutput = "table") -> None:
    """List the points in time to which an app can return, oldest first.

    A restore point is a snapshot of each of the app's volumes, with the revision that wrote their data. The app gets
    one after each round of snapshots, such as that before a new image or a restore. TAKEN is the time of its data, and
    a volume whose snapshot is older shows its own age. TESTED is when its snapshots last passed a test restore.

    \b
    cloudlessctl app restore-points shop
    """
    request = pb.ListRestorePointsRequest(namespace=app.namespace, name=name)
    points, now_ms = rpc.ListRestorePoints(app.client, request).points, app.clock.now_ms()
    rows = [
        (
            point.id,
            instant(point.created_at_ms),
            age(point.created_at_ms, now_ms),
            str(point.app_revision.number),
            ",".join(_volume(part, point, now_ms) for part in point.volumes),
            rough_bytes(sum(part.size_bytes for part in point.volumes)),
            "damaged" if point.status.problem else _STORED.get(point.status.stored, "partly off-site"),
            age(point.status.tested_at_ms, now_ms),
        )
        for point in points
    ]
    formats.print_list(app, format, map(formats.plain, points), _HEADINGS, rows)
    if not points:
        app.note(f"note: app/{name} gets a point with its first snapshot; see `cloudlessctl backup status`")
    elif uncovered := points[-1].status.uncovered:
        app.note(safe(f"warning: the newest point does not restore {', '.join(uncovered)}"))


def _volume(part: pb.RestorePointVolume, point: pb.RestorePoint, now_ms: int) -> str:
    """Returns the name of a point's volume, with the age of its snapshot if that is from before the point's round."""
    is_older = point.created_at_ms - part.taken_at_ms > _ROUND_MS
    return f"{part.name}({age(part.taken_at_ms, now_ms)})" if is_older else str(part.name)


@command("restore")
def restore(
    app: App,
    *,
    name: Name,
    point: Annotated[str, typer.Argument(metavar="[ID]", help="From `app restore-points`.  [default: newest]")] = "",
    at: options.At = "",
    data_only: Annotated[bool, typer.Option("--data-only", help="The app keeps its present revision.")] = False,
    yes: Annotated[bool, typer.Option("-y", "--yes", help="Confirm the restore.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only report what would change.")] = False,
    wait: Annotated[
        bool, typer.Option("--wait/--no-wait", help="Wait until the app has been healthy for a while.")
    ] = True,
    timeout: options.Timeout = "48h",
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
    keep_closed: KeepClosed = False,
    format: options.DataOutput = "table",
) -> None:
    """Return an app and its data to a restore point.

    The app stops, its present data is kept as a new point, and it starts again with the revision and the data of the
    chosen one. Without --yes, the command only says which point it would use. The fabric runs the restore, so it
    continues if this command ends. For an app that was deleted, or is on another fabric, use `backup restore-data`.

    \b
    cloudlessctl app restore shop --at "yesterday 18:00"
    cloudlessctl app restore shop 5f1c09a2b7d4 --yes
    """
    timeout_ms, now_ms = duration_ms(timeout, "--timeout"), app.clock.now_ms()
    if point and at:
        raise usage("give either an ID or --at")
    if allow_wider and keep_closed:
        raise usage("--allow-wider and --keep-closed are mutually exclusive")
    request = pb.RestoreAppRequest(
        namespace=app.namespace,
        name=name,
        id=point,
        at_ms=past_ms(at, "--at", now_ms=now_ms),
        data_only=data_only,
        dry_run=True,
        erase_data=erase_data,
        allow_wider=allow_wider,
        keep_closed=keep_closed,
    )
    answer = rpc.RestoreApp(app.client, request, timeout_ms=_CHECK_MS)
    chosen, before = answer.point, f", the newest up to {local_time(request.at_ms)}" if at else ""
    app.note(f"using restore point {chosen.id} of {instant_and_age(chosen.created_at_ms, now_ms)}{before}")
    if not data_only:
        app.note(safe(f"  revision {chosen.app_revision.number}: {chosen.app_revision.cause or 'applied'}"))
    for part in (part for part in chosen.volumes if any(volume.name == part.name for volume in answer.update.volumes)):
        app.note(f"  volume/{part.name}: snapshot {part.snapshot} of {instant_and_age(part.taken_at_ms, now_ms)}")
    for warning in (*answer.warnings, *(f"{what} is not restored" for what in chosen.status.uncovered)):
        app.note(safe(f"warning: {warning}"))
    if dry_run:
        formats.print_result(app, format, formats.plain(answer), f"app/{name} would return to {chosen.id} (dry run)")
        return
    if not yes:
        what = f"nothing was changed: app/{name} would stop for the restore, and only a new point keeps later writes"
        raise usage(what, "add --yes to confirm")
    request.id, request.dry_run = chosen.id, False
    app.note("checking that the point can be read, and that the present data can be kept")
    begun = rpc.RestoreApp(app.client, request, timeout_ms=_CHECK_MS).update
    wanted = (app_update_pb2.APP_UPDATE_PHASE_ROLLED_BACK,)
    conclude(app, name, begun, wanted, timeout_ms=timeout_ms if wait else 0, format=format)
