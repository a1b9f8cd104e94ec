"""Defines the `upgrade` command."""

import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import upgrade_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.upgrade import report
from cloudless.ctl.commands.upgrade.path import refuse_skipped_release
from cloudless.ctl.commands.upgrade.upload import checked, require_key, upload
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.release import building, metadata


@command("upgrade")
def upgrade(
    app: App,
    *,
    directory: Annotated[Path | None, typer.Argument(metavar="[RELEASE]", click_type=options.PathType())] = None,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show the plan.")] = False,
    skip: Annotated[
        list[str] | None, typer.Option("--skip", metavar="NODE", help="Leave this node out. Repeatable.")
    ] = None,
    status: Annotated[bool, typer.Option("--status", help="Show the last upgrade.")] = False,
    retry: Annotated[bool, typer.Option("--retry", help="Resume or follow the last upgrade.")] = False,
    cancel: Annotated[bool, typer.Option("--cancel", help="Upgrade no further machine.")] = False,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait for the result.")] = True,
    timeout: options.Timeout = "6h",
    format: options.DataOutput = "table",
) -> None:
    """Upgrade the coordinators and nodes to a release.

    RELEASE is the directory of a signed release; by default, this cloudlessctl builds one of itself. The fabric
    takes a backup, then upgrades the coordinators one at a time, one node, and the others in batches. Replicas keep
    running. A machine on which the release fails rolls back, and the upgrade stops. Offline nodes follow later.

    The upgrade continues if this command ends; run it again to follow or resume it. Exits with status 1 if the upgrade
    is refused, stops or is cancelled.

    \b
    cloudlessctl upgrade --dry-run
    cloudlessctl upgrade dist/latest --yes
    cloudlessctl upgrade --status
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    app.flush_lines()  # in a log of both streams, the plan precedes the progress
    if status + retry + cancel + (directory is not None) > 1:
        raise usage("give only one of RELEASE, --status, --retry and --cancel")
    if (status or cancel) and (dry_run or skip):
        raise usage("--dry-run and --skip do not apply to --status or --cancel")
    if directory is not None and not directory.is_dir():
        raise usage(f"{directory} is not a directory", "give the directory that holds the release's targets.json")
    if cancel:
        found = rpc.CancelUpgrade(app.client, pb.CancelUpgradeRequest()).status
        report.show(app, found, format, *report.summary(found))
        return
    if status:
        found = _last(app)
    else:
        if not retry:
            refuse_skipped_release(app, directory)
        directory = directory or (None if retry else _build(app))
        found = _start(app, directory, skip or [], yes=yes, dry_run=dry_run, format=format)
        if found is None:
            return
        try:
            found = report.follow(app, found, timeout_ms=timeout_ms) if wait else found
        except KeyboardInterrupt:
            app.note("\nthe upgrade continues: `cloudlessctl upgrade --retry` follows it, and --cancel ends it")
            raise
    report.show(app, found, format, *report.summary(found))
    if not status or found.upgrade.phase == pb.UPGRADE_PHASE_STOPPED:
        report.raise_failure(found)


def _last(app: App) -> Any:
    """Returns the status of the last upgrade, or raises NotFound."""
    if (found := report.read(app)) is None:
        raise NotFound("this fabric has had no upgrade", reason="NoUpgrade", remedy="see `cloudlessctl upgrade --help`")
    return found


def _start(app: App, directory: Path | None, skip: list[str], *, yes: bool, dry_run: bool, format: str) -> Any:
    """Plans an upgrade, asks for confirmation, uploads the release and starts it.

    Without `directory`, it uses the last upgrade's release. Returns the status, or None after a dry run.
    """
    if directory is None:
        request = pb.PlanUpgradeRequest(release=_last(app).upgrade.release, skip=skip)
    else:
        release = checked(directory)
        request = pb.PlanUpgradeRequest(root=release.root, targets=release.targets, skip=skip)
    plan = rpc.PlanUpgrade(app.client, request)
    if dry_run or (format == "table" and not plan.attaches):
        report.show(app, plan.status, format, *report.steps(plan.status))
    if dry_run:
        return None
    if not (yes or plan.attaches):
        _confirm(app, format)
    if directory is not None:
        upload(app, directory)
    start = pb.StartUpgradeRequest(release=plan.status.upgrade.release, skip=skip)
    return rpc.StartUpgrade(app.client, start).status


def _confirm(app: App, format: str) -> None:
    """Asks to continue and raises unless the user agrees; without a terminal it requires `--yes`."""
    if format != "table" or sys.stdin is None or not sys.stdin.isatty():
        raise usage("nothing was changed: an upgrade needs confirmation", "add --yes")
    app.print("Continue? [y/N] ", end="")
    sys.stdout.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise FailedPrecondition("nothing was changed", reason="NotConfirmed")


def _build(app: App) -> Path:
    """Builds a release of this program for every architecture in the fabric, and returns its directory."""
    require_key(app)
    used = rpc.GetUpgrade(app.client, pb.GetUpgradeRequest(omit_machines=True)).architectures
    return building.ensure_release(used or metadata.ARCHITECTURES, app.note)
