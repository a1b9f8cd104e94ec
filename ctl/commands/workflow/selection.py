"""Selects the runs for `workflow cancel`, `rerun`, `migrate` and `resolve`, and reports the outcome for each."""

import sys
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, asdict, dataclass
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import run_pb2, workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.run import calls, status
from cloudless.ctl.resources.run import wait as waiting
from cloudless.ctl.terminal import questions
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, Unauthenticated, Unavailable

RUNS_MAX: Final = 10_000
LIVE: Final = ("Queued", "Running")
_TABLES: Final = ("table", "wide")

Runs = Annotated[tuple[str, ...], typer.Argument(metavar="[RUN...]", autocompletion=options.names_of("run"))]
Workflow = Annotated[
    str,
    typer.Option(
        "--workflow", metavar="NAME", autocompletion=options.names_of("workflow"), help="Select this workflow's runs."
    ),
]
Statuses = Annotated[tuple[str, ...], typer.Option("--status", metavar="STATUS", help="Only this status; repeatable.")]
Since = Annotated[str, typer.Option("--since", metavar="DURATION", help="Only newer runs, such as 24h.")]
OlderThan = Annotated[str, typer.Option("--older-than", metavar="DURATION", help="Only older runs.")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Only list the selected runs.")]
Yes = Annotated[bool, typer.Option("-y", "--yes", help="Confirm the selection.")]


@dataclass(frozen=True, slots=True)
class Selection:
    """Holds the runs that a command line names, or its filter."""

    runs: Sequence[str]
    workflow: str
    statuses: Sequence[str]
    _: KW_ONLY
    since: str
    older_than: str
    dry_run: bool
    yes: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """Describes what a command does to each run. `act` returns the changed run, and the words that report it."""

    verb: str
    act: Callable[[int], tuple[run_pb2.WorkflowRun, str]]
    default_phases: Sequence[str] = LIVE
    phases: Sequence[str] = LIVE  # that --status may name
    applies: Callable[[run_pb2.WorkflowRun, workflow_pb2.Workflow], bool] = lambda run, workflow: True


@dataclass(frozen=True, slots=True)
class _Outcome:
    id: str
    outcome: str  # selected, done, failed or skipped
    message: str = ""
    reason: str = ""


def perform(
    app: App,
    selection: Selection,
    operation: Operation,
    format: str,
    *,
    wait: bool = False,
    timeout_ms: int | None = None,
) -> None:
    """Does the operation to each selected run, oldest first. Raises FailedPrecondition if it failed for any."""
    ids = list(dict.fromkeys(map(calls.id_of, selection.runs)))
    if ids and (selection.workflow or selection.statuses or selection.since or selection.older_than):
        raise usage("runs are named, and a filter is given", "name runs, or select them with --workflow")
    if len(ids) == 1 and not selection.dry_run:
        run, said = operation.act(ids[0])
        waiting.report(app, run, said, format, wait=wait, timeout_ms=timeout_ms)
        return
    if wait:
        raise usage("--wait needs one run", "follow the others with `cloudlessctl workflow runs`")
    if selection.dry_run or not ids:
        runs = [calls.get(app, str(run_id)) for run_id in ids] or _matching(app, selection, operation)
        ids = [run.id for run in runs]
        if selection.dry_run or not runs:
            _print_runs(app, runs, app.print if format in _TABLES else app.note)
            app.note(f"{operation.verb}: {len(runs)} selected in namespace {app.namespace}; nothing was changed")
            _show(app, [_Outcome(str(run_id), "selected") for run_id in ids], format)
            return
        if not selection.yes:
            _confirm(app, runs, operation.verb)
    _act_on_each(app, ids, operation, format)


def _matching(app: App, selection: Selection, operation: Operation) -> list[run_pb2.WorkflowRun]:
    """Returns the workflow's runs that match the filter and that the operation applies to, oldest first."""
    if not (name := run_options.workflow_name(selection.workflow)):
        raise usage("no run is named, and no workflow", "name a run, as in run/12, or select with --workflow NAME")
    phases = [word.strip().capitalize() for text in selection.statuses for word in text.split(",")]
    for phase in phases:
        if phase not in operation.phases:
            raise usage(f"--status: cannot {operation.verb} {phase[:40]!r} runs", f"use {', '.join(operation.phases)}")
    request = run_pb2.ListWorkflowRunsRequest(
        namespace=app.namespace, workflow=name, phases=phases or operation.default_phases
    )
    now_ms = app.clock.now_ms()
    # A time of 0 would mean no limit.
    if selection.since:
        request.since_ms = max(now_ms - duration_ms(selection.since, "--since"), 1)
    if selection.older_than:
        request.until_ms = max(now_ms - duration_ms(selection.older_than, "--older-than"), 1)
    workflow = rpc.GetWorkflow(app.client, workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)).workflow
    runs, more = calls.newest(app, request, RUNS_MAX)
    if more:
        raise usage(f"more than {RUNS_MAX:,} runs match", "narrow the selection with --since or --older-than")
    return [run for run in reversed(runs) if operation.applies(run, workflow)]


def _print_runs(app: App, runs: Sequence[run_pb2.WorkflowRun], write: Callable[[str], None]) -> None:
    """Passes a table of the runs to `write`, unless there are none."""
    now_ms = app.clock.now_ms()
    rows = [
        (f"run/{run.id}", run.workflow, status.phase(run), str(run.generation), age(run.created_ms, now_ms))
        for run in runs
    ]
    if rows:
        write("\n".join(table.layout(("RUN", "WORKFLOW", "STATUS", "VERSION", "AGE"), rows)))


def _confirm(app: App, runs: Sequence[run_pb2.WorkflowRun], verb: str) -> None:
    """Lists the runs and raises FailedPrecondition unless the user types yes on a terminal."""
    _print_runs(app, runs, app.note)
    question = f"Type yes to {verb} these {len(runs)} runs of namespace {app.namespace}."
    if not (sys.stdin.isatty() and questions.agrees(app, question)):
        raise FailedPrecondition(
            "nothing was changed: the selection was not confirmed", reason="NotConfirmed", remedy="add --yes"
        )


def _act_on_each(app: App, ids: Sequence[int], operation: Operation, format: str) -> None:
    """Acts on each run and reports it, skipping the rest after an outage; raises unless all succeed."""
    outcomes: list[_Outcome] = []
    for run_id in ids:
        try:
            said = operation.act(run_id)[1]
        except CloudlessError as error:
            app.note_error(error, f"run/{run_id}: {error.message}")
            outcomes.append(_Outcome(str(run_id), "failed", error.message, error.reason))
            if isinstance(error, Unavailable | DeadlineExceeded | Unauthenticated):
                break  # every further run would wait for the same error
        else:
            outcomes.append(_Outcome(str(run_id), "done", said))
            if format in _TABLES:
                app.print(f"run/{run_id} {said}")
    for run_id in ids[len(outcomes) :]:
        app.note(f"run/{run_id} was skipped")
        outcomes.append(_Outcome(str(run_id), "skipped"))
    done = [item for item in outcomes if item.outcome == "done"]
    _show(app, done if format == "name" else outcomes, format)
    if len(done) < len(ids):
        raise FailedPrecondition(
            f"could not {operation.verb} {len(ids) - len(done)} of {len(ids)} runs", reason="RunsFailed"
        )


def _show(app: App, outcomes: Sequence[_Outcome], format: str) -> None:
    """Prints the outcomes in a data format; it prints nothing for a table."""
    if format not in _TABLES:
        formats.show_data(app, format, outcomes, single=False, data=asdict, name=lambda item: f"run/{item.id}")
