"""Implements `workflow pause`, `resume` and `send`."""

from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.methods import Response, Unary
from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.run import values
from cloudless.workflow.engine.values import json_values

Workflow = Annotated[str, typer.Argument(metavar="WORKFLOW", autocompletion=options.names_of("workflow"))]


@command("pause")
def pause(app: App, *, workflow: Workflow, format: options.DataOutput = "table") -> None:
    """Pause a workflow's schedule, timer start events and dataset starts.

    Live runs and backfills continue, and users and messages still start runs. `apply` does not end the pause.

    \b
    cloudlessctl workflow pause orders
    """
    name, response = _call(app, rpc.PauseWorkflow, workflow, format)
    if format == "table":
        by = response.triggers.paused_by
        app.print(f"workflow/{name} paused" if response.changed else f"workflow/{name} is already paused by {by}")


@command("resume")
def resume(app: App, *, workflow: Workflow, format: options.DataOutput = "table") -> None:
    """Resume a schedule. Due times that passed during the pause get no run; `workflow backfill` starts them.

    A DAG file follows Airflow: with catchup all of them get a run, and without it the latest one.

    \b
    cloudlessctl workflow resume orders
    """
    name, response = _call(app, rpc.ResumeWorkflow, workflow, format)
    if format == "table":
        next_ms = response.triggers.next_due_ms
        said = f"workflow/{name} {'resumed' if response.changed else 'is not paused'}"
        app.print(said + (f"; next run at {instant(next_ms)}" if next_ms else ""))
    if response.triggers.suspended:
        app.note("its manifest sets schedule.suspend, so the schedule stays off until you apply it without that")


def _call(app: App, method: Unary[Any, Response], workflow: str, format: str) -> tuple[str, Response]:
    """Calls an RPC on the workflow, prints the response unless the format is a table, and returns the name and
    response."""
    name = run_options.workflow_name(workflow)
    request = method.request(namespace=app.namespace, workflow=name)
    response = method(app.client, request)
    if format != "table":
        formats.print_data(app, format, formats.plain(response))
    return name, response


@command("send")
def send(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="MESSAGE")],
    key: Annotated[str, typer.Option("--key", metavar="TEXT", help="Correlation key, such as an order number.")] = "",
    text: Annotated[str, typer.Option("--input", metavar="JSON", help="The payload.")] = "",
    file: run_options.File = "",
    sets: run_options.Sets = (),
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Keep it for runs that wait later.")] = "",
    id: Annotated[str, typer.Option("--id", metavar="TEXT", help="Message ID; duplicates are ignored.")] = "",
    signal: Annotated[bool, typer.Option("--signal", help="Broadcast a BPMN signal to all that wait for it.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Send a message to the runs that wait for it, and start the workflows that start on it.

    It reaches at most one run of each workflow. Without --ttl, the command fails if nothing receives it.

    \b
    cloudlessctl workflow send paid --key order-17 --set amount=120
    cloudlessctl workflow send paid --key order-18 -f payment.json --ttl 1h --id payment-9041
    cloudlessctl workflow send shop-closed --signal
    """
    value = values.build("the payload", text=text, file=file, sets=sets, schema=lambda: None)
    ttl_ms = duration_ms(ttl, "--ttl") if ttl else 0
    if id and not ttl_ms:
        raise usage("--id needs --ttl", "the id is remembered while the message is kept")
    payload = json_values.checked(value, "the payload")
    fields: Any = {"namespace": app.namespace, "name": name, "correlation_key": key, "payload_json": payload}
    response: pb.PublishMessageResponse | pb.CorrelateMessageResponse
    published = pb.PublishMessageResponse()
    if ttl_ms or signal:
        request = pb.PublishMessageRequest(**fields, ttl_ms=ttl_ms, id=id, signal=signal)
        response = published = rpc.PublishMessage(app.client, request)
    else:
        response = rpc.CorrelateMessage(app.client, pb.CorrelateMessageRequest(**fields))
    if format != "table":
        formats.print_data(app, format, formats.plain(response))
    elif ttl_ms and published.duplicate and not published.retried:
        app.print(f"message {name} with this id was sent before; nothing changed")
    else:
        for receiver in response.receivers:
            app.print(
                f"run/{receiver.run} of workflow/{receiver.workflow} {'started' if receiver.started else 'received it'}"
            )
        if ttl_ms:
            app.print(f"message {name} is kept for {ttl}")
        elif signal and published.buffered:
            app.print(f"signal {name} is on its way to further runs")
        elif not response.receivers:
            app.print(f"nothing waits for signal {name}")
