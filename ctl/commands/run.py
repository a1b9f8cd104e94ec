"""Implements `run`, which starts a workflow, or a job or cron workload."""

import json
from typing import TYPE_CHECKING, Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.errors import CloudlessError, NotFound
from cloudless.resources import WORKLOAD

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2, workflow_pb2


def _complete(ctx: typer.Context, incomplete: str) -> list[str]:
    """Returns shell completions: workload names, and also workflows until a `/` has been typed."""
    workloads = options.names_of("workload")(ctx, incomplete)
    return workloads if "/" in incomplete else [*workloads, *options.names_of("workflow")(ctx, "workflow/")]


@command("run")
def run(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME | workflow/NAME", autocompletion=_complete)],
    sets: run_options.Sets = (),
    file: run_options.File = "",
    input: Annotated[str, typer.Option("--input", metavar="JSON", help="The whole input, as JSON.")] = "",
    key: Annotated[
        str, typer.Option("--key", metavar="TEXT", help="Idempotency key: a run that has it is not started again.")
    ] = "",
    date: Annotated[
        str, typer.Option("--date", metavar="DATE", help="Run for this day or time, in the schedule's time zone.")
    ] = "",
    wait: run_options.Wait = False,
    timeout: run_options.Timeout = "",
    format: options.Output = "table",
) -> None:
    """Start a workflow, or run a job or cron workload now, in addition to its schedule.

    The options are for workflows. --set, -f and --input give the run's input. With --wait, progress goes to stderr and
    the run's output to stdout; the exit status is 0 if the run succeeds, 1 if it fails or is cancelled, and 6 after
    --timeout. Ctrl-C stops waiting; the run continues.

    \b
    cloudlessctl run backup
    cloudlessctl run workflow/orders --set customer=ada --set count=3 --wait
    cloudlessctl run workflow/orders --date 2026-01-31
    cloudlessctl run workflow/orders -f order.json --key order-1041 -o name
    cloudlessctl run workflow/orders --wait -o jsonpath='{.output.total}'
    """
    if (workflow := run_options.workflow_name(name)) == name:
        if sets or file or input or key or date or wait or timeout or format != "table":
            remedy = (
                f"write workflow/{name}; for a job, follow `run` with `cloudlessctl wait workload/NAME --for complete`"
            )
            raise usage("the options of `run` are for workflows", remedy)
        _run_workload(app, name)
        return

    from cloudless.api.v1 import run_pb2
    from cloudless.ctl.resources.run import values
    from cloudless.ctl.resources.run import wait as waiting
    from cloudless.workflow.engine.values import json_values

    timeout_ms = run_options.timeout_ms(timeout, wait=wait)
    value = values.build("the input", text=input, file=file, sets=sets, schema=lambda: _input_schema(app, workflow))
    request = run_pb2.StartWorkflowRunRequest(
        namespace=app.namespace, workflow=workflow, input_json=json_values.checked(value, "the input"), key=key
    )
    if date:
        _set_date(app, request, date, has_input=bool(sets or file or input))
    response = rpc.StartWorkflowRun(app.client, request)
    what = "started" if response.created or not key else "already has this key"
    waiting.report(app, response.run, what, format, wait=wait, timeout_ms=timeout_ms)


def _set_date(app: App, request: run_pb2.StartWorkflowRunRequest, date: str, *, has_input: bool) -> None:
    """Gives the run the time, and by default the input, that the schedule would give it."""
    from cloudless.ctl.resources.run import calls
    from cloudless.workflow.engine.schedules import timetable

    schedule = calls.graph_of(app, app.namespace, request.workflow, 0).definition.schedule
    request.date_ms = timetable.run_time(schedule, date)
    if schedule is not None and schedule.input and not has_input:
        request.input_json = schedule.input


def _get_workflow(app: App, name: str) -> workflow_pb2.Workflow:
    from cloudless.api.v1 import workflow_pb2

    request = workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)
    return rpc.GetWorkflow(app.client, request).workflow


def _input_schema(app: App, name: str) -> object:
    return json.loads(_get_workflow(app, name).spec.input_schema_json or "null")


def _run_workload(app: App, name: str) -> None:
    """Starts a run of the workload; if only a workflow has that name, the error says so."""
    kind, slash, rest = name.partition("/")
    name = rest if slash and kind in WORKLOAD.names else name
    request = control_pb2.StartRunRequest(namespace=app.namespace, name=name)
    try:
        started = rpc.StartRun(app.client, request).run
    except NotFound as missing:
        try:
            _get_workflow(app, name)
        except CloudlessError:
            raise missing from None
        remedy = f"a workflow has this name: cloudlessctl run workflow/{name}"
        raise NotFound(missing.message, reason=missing.reason, remedy=remedy) from None
    app.print(f"workload/{request.name} run {started.number} started")
