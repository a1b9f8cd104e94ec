"""Implements `app update`, `app update-policy`, and the undo behind `app rollback --restore-data`."""

from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.api.v1 import app_update_pb2 as pb
from cloudless.changes.finding import Reason
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import follow
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.app import updates
from cloudless.ctl.resources.app.changes import note_protection
from cloudless.ctl.resources.app.resource import STUB
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.updates import activity, is_running

_Name = Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("app"))]
_RestoreData = Annotated[
    bool | None,
    typer.Option(
        "--restore-data/--no-restore-data", help="After failed images, restore the data even if clients have written."
    ),
]
_READ_MS: Final = 600_000  # the coordinator has each snapshot read before an undo
_CHECK_MS: Final = 45_000  # the coordinator waits for the registries, and for the nodes' reports on their data


@command("update")
def update(
    app: App,
    *,
    name: _Name,
    check: Annotated[bool, typer.Option("--check", help="Only report new images.")] = False,
    restore_data: _RestoreData = None,
    cancel: Annotated[bool, typer.Option("--cancel", help="End the update in progress.")] = False,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait for the result.")] = True,
    timeout: options.Timeout = "2h",
    erase_data: options.EraseData = False,
    format: options.DataOutput = "table",
) -> None:
    """Update an app to the newest images of its tags, and roll back if they fail.

    The images are pulled first. In an app with volumes, the workloads that change then stop for a snapshot. If the new
    images do not become healthy, the old ones return. So does the old data, if no client can have written since or with
    --restore-data, and the failed state is kept as snapshots. The fabric runs the update, so it continues if this
    command ends. Exits with status 1 unless the update succeeds or there is nothing new.

    \b
    cloudlessctl app update immich --check
    cloudlessctl app update immich --restore-data
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    if check + cancel + (restore_data is not None) > 1:
        raise usage("give only one of --check, --cancel and --restore-data")
    if cancel:
        cancellation = pb.CancelAppUpdateRequest(namespace=app.namespace, name=name)
        begun = rpc.CancelAppUpdate(app.client, cancellation).update
        wanted = (pb.APP_UPDATE_PHASE_ABORTED, pb.APP_UPDATE_PHASE_ROLLED_BACK)
        conclude(app, name, begun, wanted, timeout_ms=timeout_ms if wait else 0, format=format)
        return
    request = pb.UpdateAppRequest(namespace=app.namespace, name=name, check=check, erase_data=erase_data)
    if restore_data is not None:
        request.restore_data = restore_data
    answer = rpc.UpdateApp(app.client, request, timeout_ms=_CHECK_MS)
    if not answer.number:
        _report_check(app, name, answer.state, format)
        return
    begun = answer.state.updates[-1]
    for reference, why in sorted(answer.state.unchecked.items()):
        app.note(f"warning: {reference} keeps its image: {why}")
    for what in answer.unprotected:
        app.note(f"warning: {what} gets no snapshot, so no rollback can restore it")
    for image in begun.images:
        app.note(updates.change(image))
    conclude(app, name, begun, (pb.APP_UPDATE_PHASE_SUCCEEDED,), timeout_ms=timeout_ms if wait else 0, format=format)
    if format == "table":
        note_protection(app, STUB.get(app, app.namespace, name))


def _report_check(app: App, name: str, state: pb.AppUpdateState, format: str) -> None:
    """Prints the new images that an update check found. Raises if an image could not be checked."""
    if format != "table":
        formats.print_data(app, format, formats.plain(state))
    elif state.available:
        for image in state.available:
            app.print(updates.change(image) + (" (failed before)" if image.after in state.failed_digests else ""))
    elif not state.unchecked:
        app.print(f"app/{name} is up to date")
    if state.unchecked:
        what = "; ".join(f"{reference}: {why}" for reference, why in sorted(state.unchecked.items()))
        raise FailedPrecondition(f"cannot check {what}", reason="ImageNotResolved", remedy="try again later")


def undo(app: App, request: pb.UndoAppUpdateRequest, *, yes: bool, timeout_ms: int, format: str) -> None:
    """Rolls the app back to the images and data from before the latest update, if `yes` confirms it.

    A dry run only describes that. If `timeout_ms` is 0, it does not wait for the result.
    """
    name, dry_run = request.name, request.dry_run
    confirmed = yes and not dry_run
    request.dry_run = not confirmed
    answer = rpc.UndoAppUpdate(app.client, request, timeout_ms=_READ_MS if confirmed else _CHECK_MS)
    begun = answer.update
    if confirmed:
        conclude(app, name, begun, (pb.APP_UPDATE_PHASE_ROLLED_BACK,), timeout_ms=timeout_ms, format=format)
        return
    when = _describe_undo_time(STUB.get(app, app.namespace, name), begun, app.clock.now_ms())
    data = ", ".join(f"volume/{volume.name}" for volume in begun.volumes)
    what = f"the images and {data} would return to {when}; later writes remain only in snapshots"
    what = what if data else f"the images would return to {when}"
    if answer.unprotected:
        what += f"; not restored, because no snapshot has it: {', '.join(answer.unprotected)}"
    if not dry_run:
        raise usage(f"nothing was changed: {what}", "add --yes to confirm")
    if format != "table":
        formats.print_data(app, format, formats.plain(begun))
    else:
        app.print(f"app/{name}: {what} (dry run)")


def _describe_undo_time(item: app_pb2.App, undo: pb.AppUpdate, now_ms: int) -> str:
    """Returns a phrase that says before which revision an undo goes, and how long ago."""
    at_ms = next(revision.created_at_ms for revision in item.history if revision.number == undo.undoes_revision)
    return f"before revision {undo.undoes_revision}, {span(now_ms - at_ms)} ago"


def conclude(
    app: App, name: str, update: pb.AppUpdate, wanted: tuple[int, ...], *, timeout_ms: int, format: str
) -> None:
    """Waits for an update to end, unless `timeout_ms` is 0, and prints its state and the next steps.

    Raises FailedPrecondition (UpdateFailed) if it ends in a phase that is not `wanted`, and DeadlineExceeded.
    """
    number = update.number

    def read() -> Any:
        """Fetches the update's current record, and raises if the app no longer lists it."""
        for record in STUB.get(app, app.namespace, name).update.updates:
            if record.number == number:
                return record
        remedy = f"see `cloudlessctl describe app {name}`"
        raise FailedPrecondition(
            f"update {number} changed nothing, and another has begun", reason="UpdateFailed", remedy=remedy
        )

    if timeout_ms:
        update = follow(app, f"app/{name}", read=read, doing=activity, timeout_ms=timeout_ms)
    has_failed = not is_running(update) and update.phase not in wanted
    if format != "table":
        formats.print_data(app, format, formats.plain(update))
    elif not has_failed:
        app.print(f"app/{name}: {activity(update) or update.message}")
    steps = "\n".join(updates.next_steps(update, name, app.namespace))
    if has_failed:
        raise FailedPrecondition(
            f"app/{name}: {update.message}", reason="UpdateFailed", remedy=steps.replace("\n", "\n      ")
        )
    if steps:
        app.note(steps)


@command("update-policy")
def update_policy(
    app: App,
    *,
    name: _Name,
    schedule: Annotated[
        str | None, typer.Option("--schedule", metavar="CRON", help="When to look for new images; `off` for never.")
    ] = None,
    time_zone: Annotated[
        str | None, typer.Option("--time-zone", metavar="ZONE", help="Of the schedule.  [default: UTC]")
    ] = None,
    report_only: Annotated[
        bool | None, typer.Option("--report-only/--no-report-only", help="The schedule only reports new images.")
    ] = None,
    restore_data: _RestoreData = None,
    exclude: Annotated[
        tuple[str, ...], typer.Option("--exclude-volume", metavar="VOLUME", help="Neither snapshot nor restore it.")
    ] = (),
    include: Annotated[
        tuple[str, ...], typer.Option("--include-volume", metavar="VOLUME", help="End its exclusion.")
    ] = (),
    health_timeout: Annotated[
        str, typer.Option("--health-timeout", metavar="DURATION", help="Time to become healthy.  [default: 15m]")
    ] = "",
    settle: Annotated[
        str, typer.Option("--settle", metavar="DURATION", help="Time to then run without a crash.  [default: 1m]")
    ] = "",
    keep: Annotated[
        int | None, typer.Option("--keep", min=1, max=50, help="Snapshots to keep of each volume.  [default: 3]")
    ] = None,
    format: options.DataOutput = "table",
) -> None:
    """Show or change when an app is updated, and what happens if an update fails.

    Settings that you do not name stay as they are. If the app's source has update settings, each apply replaces all.

    \b
    cloudlessctl app update-policy immich --schedule '0 4 * * *' --time-zone Europe/Berlin --restore-data
    cloudlessctl app update-policy immich --schedule @daily --report-only
    """
    item = STUB.get(app, app.namespace, name)
    request = app_pb2.PutAppRequest(metadata=item.metadata, spec=item.spec, expected_revision=item.revision)
    policy = request.spec.updates
    given = {
        "schedule": schedule,
        "time_zone": time_zone,
        "report_only": report_only,
        "restore_data": restore_data,
        "timeout_ms": duration_ms(health_timeout, "--health-timeout") if health_timeout else None,
        "settle_ms": duration_ms(settle, "--settle") if settle else None,
        "keep": keep,
    }
    if schedule == "off":
        given |= {"schedule": "", "time_zone": "", "report_only": False}
    for field, value in given.items():
        if value is not None:
            setattr(policy, field, value)
    if exclude or include:
        policy.exclude_volumes[:] = sorted({*policy.exclude_volumes, *exclude} - set(include))
    if policy != item.spec.updates:
        app.expects = lambda finding: finding.reason == Reason.PROTECTION_REDUCED
        rpc.PutApp(app.client, request)
    present = app.fabric.listed("Volume", [(app.namespace, name)], "") if exclude else ()
    for excluded in sorted({*exclude} - {*include} - {volume.metadata.name for volume in present}):
        app.note(
            f"warning: volume/{excluded} does not exist, so updates are refused; undo with --include-volume {excluded}"
        )
    if format != "table":
        formats.print_data(app, format, formats.plain(policy))
    else:
        app.print(f"app/{name}: {updates.policy_text(policy)}")
