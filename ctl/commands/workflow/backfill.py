"""Implements `workflow backfill`, which starts, lists and cancels backfills."""

import time
from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.workflow.triggering import Workflow
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.run import calls, values
from cloudless.errors import DeadlineExceeded, FailedPrecondition, NotFound
from cloudless.workflow.engine.values import json_values

_POLL_S: Final = 0.5
_HEADER: Final = ("ID", "STATE", "FROM", "TO", "DUE", "STARTED", "ACTIVE", "FAILED", "SKIPPED", "BY")


@command("backfill")
def backfill(
    app: App,
    *,
    workflow: Workflow,
    start: Annotated[str, typer.Option("--from", metavar="DATE", help="First date or time.")] = "",
    end: Annotated[str, typer.Option("--to", metavar="DATE", help="Last date or time.")] = "",
    reprocess: Annotated[
        Literal["none", "failed", "all"],
        typer.Option("--reprocess", help="Which due times that already have a run get another."),
    ] = "none",
    parallel: Annotated[
        int, typer.Option("--max-active-runs", metavar="COUNT", min=1, max=100, help="Maximum concurrent runs.")
    ] = 1,
    file: run_options.File = "",
    sets: run_options.Sets = (),
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only print the due times that would get a run.")] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait for all runs; fail if one fails.")] = False,
    timeout: run_options.Timeout = "",
    listing: Annotated[bool, typer.Option("--list", help="List the workflow's backfills.")] = False,
    cancel: Annotated[int, options.number("--cancel", "Cancel a backfill.", metavar="ID")] = 0,
    format: options.DataOutput = "table",
) -> None:
    """Start a run for each past due time of a workflow's schedule, oldest first.

    Both ends are included, and dates are in the schedule's time zone. Each run sees its due time as `run.date` and
    `run.time`, and gets the input of -f and --set. Cancelling a backfill also cancels its unfinished runs.
    For a DAG file, the range is one of logical dates in UTC, as in Airflow: --from 2026-01-01 starts with that `ds`.

    \b
    cloudlessctl workflow backfill orders --from 2026-01-01 --to 2026-01-31 --wait
    cloudlessctl workflow backfill orders --from 2026-01-01 --to 2026-01-31 --reprocess failed
    cloudlessctl workflow backfill orders --list
    cloudlessctl workflow backfill orders --cancel 2
    """
    name, timeout_ms = run_options.workflow_name(workflow), run_options.timeout_ms(timeout, wait=wait)
    creates = any((start, end, file, sets, dry_run, wait, reprocess != "none", parallel != 1))
    if creates + listing + bool(cancel) != 1 or (creates and not (start and end)) or (dry_run and wait):
        raise usage("give --from and --to, or only --list, or only --cancel", "see: cloudlessctl workflow backfill -h")
    if listing:
        _show(app, _listed(app, name), format)
        return
    if cancel:
        wanted = pb.CancelBackfillRequest(namespace=app.namespace, workflow=name, id=cancel)
        _report(app, rpc.CancelBackfill(app.client, wanted).backfill, format)
        return
    run_input = json_values.checked(values.build("the input", file=file, sets=sets, schema=lambda: None), "the input")
    request = pb.CreateBackfillRequest(
        namespace=app.namespace,
        workflow=name,
        start=start,
        end=end,
        reprocess=reprocess,
        max_active_runs=parallel,
        input_json=run_input,
        dry_run=dry_run,
    )
    response = rpc.CreateBackfill(app.client, request)
    if dry_run and format != "table":
        formats.print_data(app, format, formats.plain(response))
    elif dry_run:
        for date_ms in response.logical_dates_ms or response.dates_ms:
            app.print(instant(date_ms))
        app.note(f"{len(response.dates_ms)} of {response.backfill.total} due times would get a run")
    elif wait:
        _finish(app, _wait(app, response.backfill, timeout_ms), format)
    else:
        _report(app, response.backfill, format)


def _listed(app: App, name: str) -> Sequence[pb.Backfill]:
    """Fetches the backfills of the named workflow."""
    request = pb.ListBackfillsRequest(namespace=app.namespace, workflow=name)
    return list(rpc.ListBackfills(app.client, request).backfills)


def _show(app: App, backfills: Sequence[pb.Backfill], format: str) -> None:
    """Prints the backfills as a list, and in a table's case also their warnings."""
    values, rows = map(formats.plain, backfills), [_row(item) for item in backfills]
    formats.print_list(app, format, values, _HEADER, rows, empty="the workflow has no backfills")
    for warned in (item for item in backfills if item.message and format == "table"):
        app.note(f"warning: backfill {warned.id} of workflow/{warned.workflow}: {warned.message}")


def _row(backfill: pb.Backfill) -> tuple[object, ...]:
    counts = (backfill.total, backfill.started, backfill.active, backfill.failed, backfill.skipped)
    return (backfill.id, backfill.state, instant(backfill.from_ms), instant(backfill.to_ms), *counts, backfill.actor)


def _summary(backfill: pb.Backfill) -> str:
    counts = f"{backfill.total} due times, {backfill.started} runs started, "
    counts += f"{backfill.failed} failed, {backfill.skipped} skipped"
    return f"backfill {backfill.id} of workflow/{backfill.workflow} {backfill.state.lower()}: {counts}"


def _report(app: App, found: Any, format: str) -> None:
    formats.print_result(app, format, formats.plain(found), _summary(found))


def _wait(app: App, found: Any, timeout_ms: int | None) -> Any:
    """Polls the backfill until it stops running, showing progress, and returns its final state."""
    began_ms, number = app.clock.monotonic_ms(), found.id
    with Progress(app) as progress:
        while found.state == "Running":
            progress.show(_summary(found))
            if timeout_ms is not None and app.clock.monotonic_ms() - began_ms >= timeout_ms:
                hint = calls.command(app, app.namespace, "workflow", "backfill", found.workflow, "--list")
                raise DeadlineExceeded(_summary(found), reason="Timeout", remedy=f"it continues; see: {hint}")
            time.sleep(_POLL_S)
            found = next((item for item in _listed(app, found.workflow) if item.id == number), None)
            if found is None:
                raise NotFound(f"backfill {number} is no longer kept", reason="BackfillNotFound")
    return found


def _finish(app: App, found: pb.Backfill, format: str) -> None:
    """Prints the backfill's result, and raises if it was cancelled or a run failed."""
    _report(app, found, format)
    if found.state != "Completed" or found.failed:
        cause = found.message or (f"{found.failed} runs did not succeed" if found.failed else "it was cancelled")
        remedy = "fix the cause, and repeat the command with --reprocess failed"
        raise FailedPrecondition(f"backfill {found.id}: {cause}", reason="BackfillFailed", remedy=remedy)
