"""Implements `workflow runs`, `history`, `context`, `incidents` and `versions`."""

import json
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import run_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.get import show_items
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.run import calls, status
from cloudless.ctl.resources.run.resource import LISTED, RUN

if TYPE_CHECKING:
    from cloudless.api.v1 import workflow_pb2

_PHASES: Final = ("Queued", "Running", *calls.FINISHED)
_DETAIL_CHARS: Final = 160


@command("runs")
def runs(
    app: App,
    *,
    workflow: run_options.Workflow = "",
    phases: Annotated[
        tuple[str, ...], typer.Option("--status", metavar="STATUS", help=f"One of {', '.join(_PHASES)}; repeatable.")
    ] = (),
    key: Annotated[str, typer.Option("--key", metavar="TEXT", help="Only the run with this idempotency key.")] = "",
    since: Annotated[str, typer.Option("--since", metavar="DURATION", help="Only newer runs, such as 24h.")] = "",
    limit: Annotated[int, typer.Option("--limit", metavar="N", min=1, max=100_000, help="The newest N runs.")] = LISTED,
    all_namespaces: options.AllNamespaces = False,
    format: options.Output = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List runs, newest first, with more filters than `get runs` has.

    \b
    cloudlessctl workflow runs orders --status Failed --since 24h
    cloudlessctl workflow runs -A --limit 1000 -o json
    """
    wanted = [word.capitalize() for text in phases for word in text.split(",")]
    if unknown := [phase for phase in wanted if phase not in _PHASES]:
        raise usage(f"--status: unknown status {unknown[0]!r}", f"use {', '.join(_PHASES)}, or `workflow incidents`")
    query = Query("" if all_namespaces else app.namespace, all_namespaces)
    request = run_pb2.ListWorkflowRunsRequest(
        namespace=query.namespace,
        all_namespaces=all_namespaces,
        workflow=run_options.workflow_name(workflow),
        phases=wanted,
        key=key,
        since_ms=max(app.clock.now_ms() - duration_ms(since, "--since"), 0) if since else 0,
    )
    found, more = calls.newest(app, request, limit)
    show_items(app, RUN, found, query, format=format, no_headers=no_headers)
    if more:
        app.note(f"note: these are the newest {limit}; --limit shows more")


@command("history")
def history(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List the history of a run or of one of its steps, oldest first.

    The table shortens values; -o json has them in full.

    \b
    cloudlessctl workflow history run/12
    cloudlessctl workflow history run/12 charge -o json
    """
    records = calls.history(app, calls.id_of(run), step)
    header = ("TIME", "EVENT", "STEP", "TOKEN", "ATTEMPT", "BY", "DETAIL")
    _list(app, records, header, _history_cells, format=format, no_headers=no_headers, none="no history")


def _history_cells(record: run_pb2.WorkflowRunRecord) -> Sequence[object]:
    """Returns the table row of a history record, with its error and details cut to one cell."""
    detail = json.loads(record.detail_json or "{}")
    step = f"{record.step}[{record.index}]" if detail.pop("role", "") == "item" else status.step_name(record.step)
    if record.type == "step.started":
        detail.pop("key", None)
    error = detail.pop("error", None)
    parts = [": ".join(filter(None, (error.get("code"), error.get("message"))))] if isinstance(error, dict) else []
    for name, value in detail.items():
        if value not in (None, "", []):
            parts.append(f"{name}={value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)}")
    shown = status.cut(" ".join(parts), _DETAIL_CHARS)
    return instant(record.time_ms), record.type, step, record.token, record.attempt, record.actor, shown


@command("context")
def context(
    app: App, *, run: run_options.Run, token: run_options.Token = 0, format: options.DataOutput = "table"
) -> None:
    """Show what a run's expressions can read: its input, variables and the outputs of its steps.

    \b
    cloudlessctl workflow context run/12
    cloudlessctl workflow context run/12 -o json
    """
    response = calls.call(app, rpc.GetWorkflowRunContext, calls.id_of(run), token=token)
    formats.print_data(app, "json" if format == "json" else "yaml", calls.data(response))


@command("incidents")
def incidents(
    app: App,
    *,
    workflow: run_options.Workflow = "",
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List the steps that wait for an operator. `workflow resolve` lets them continue.

    \b
    cloudlessctl workflow incidents
    cloudlessctl workflow incidents orders -o json
    """
    request = run_pb2.ListIncidentsRequest(
        namespace="" if all_namespaces else app.namespace,
        all_namespaces=all_namespaces,
        workflow=run_options.workflow_name(workflow),
    )
    found, _ = rpc.ListIncidents.pages(app.client, request)
    first = 0 if all_namespaces else 1

    def cells(row: run_pb2.Incident) -> Sequence[object]:
        error = status.cut(status.error(row.error), _DETAIL_CHARS)
        return (row.namespace, row.run_id, row.workflow, row.step, row.token, error)[first:]

    header = ("NAMESPACE", "RUN", "WORKFLOW", "STEP", "TOKEN", "ERROR")[first:]
    _list(app, found, header, cells, format=format, no_headers=no_headers, none="no incidents")


@command("versions")
def versions(
    app: App,
    *,
    workflow: Annotated[str, typer.Argument(metavar="WORKFLOW", autocompletion=options.names_of("workflow"))],
    generation: Annotated[int, options.number("--generation", "Print its manifest.")] = 0,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List the kept versions of a workflow. A run stays on the version that it began with.

    To go back to an earlier version, apply its manifest.

    \b
    cloudlessctl workflow versions orders
    cloudlessctl workflow versions orders --generation 2 | cloudlessctl apply -f -
    """
    from cloudless.api.v1 import workflow_pb2

    name = run_options.workflow_name(workflow)
    if generation:
        formats.print_data(app, "json" if format == "json" else "yaml", _manifest(app, name, generation))
        return
    request = workflow_pb2.ListWorkflowVersionsRequest(namespace=app.namespace, name=name)
    found, _ = rpc.ListWorkflowVersions.pages(app.client, request)
    now_ms = app.clock.now_ms()

    def cells(row: workflow_pb2.WorkflowVersionView) -> Sequence[object]:
        return row.generation, age(row.created_at_ms, now_ms), str(row.live_runs), "yes" if row.current else ""

    header = ("GENERATION", "AGE", "LIVE RUNS", "CURRENT")
    _list(app, found, header, cells, format=format, no_headers=no_headers, none="no versions")


def _manifest(app: App, name: str, generation: int) -> dict[str, Any]:
    """Returns the manifest of one generation, with the workflow's current labels, which are not versioned."""
    from cloudless.api.v1 import workflow_pb2
    from cloudless.ctl import resources

    resource = resources.find("workflow")
    request = workflow_pb2.GetWorkflowVersionRequest(namespace=app.namespace, name=name, generation=generation)
    version = rpc.GetWorkflowVersion(app.client, request).version
    current = resource.get(app, name)
    current.spec.CopyFrom(version.spec)
    assert resource.to_manifest is not None
    return resource.to_manifest(current)


def _list(
    app: App,
    items: Sequence[run_pb2.Incident | run_pb2.WorkflowRunRecord | workflow_pb2.WorkflowVersionView],
    header: Sequence[str],
    cells: Callable[[Any], Sequence[object]],
    *,
    format: str,
    no_headers: bool,
    none: str,
) -> None:
    """Prints the items as a table or as data, without their `graph` field."""
    values = ({key: value for key, value in calls.data(item).items() if key != "graph"} for item in items)
    rows = [[cell or "-" for cell in cells(item)] for item in items]
    formats.print_list(app, format, values, header, rows, empty=none, no_headers=no_headers)
