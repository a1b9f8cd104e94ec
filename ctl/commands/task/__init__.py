"""Defines `task`, which answers the forms and approvals of workflow runs."""

import json
import sys
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.methods import Response, Unary
from cloudless.api.v1 import task_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.task import form
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age, instant, span
from cloudless.ctl.resources.describe import block, pair, rows
from cloudless.ctl.resources.run import calls, status, values
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.values import json_values

task = group(
    "task",
    """Answer the forms and approvals of workflow runs.

    A task is named by its run, and by its step if the run has several open tasks. Only its assignee or its candidates
    may act on it; if it names nobody, any operator may.
    """,
)
_Comment = Annotated[str, typer.Option("-m", "--comment", metavar="TEXT", help="A comment, for the run's history.")]


@command("list")
def list_(
    app: App,
    *,
    workflow: run_options.Workflow = "",
    run: Annotated[
        str,
        typer.Option("--run", metavar="RUN", autocompletion=options.names_of("run"), help="Only tasks of this run."),
    ] = "",
    mine: Annotated[bool, typer.Option("--mine", help="Only tasks that you may complete.")] = False,
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List open tasks, oldest run first.

    \b
    cloudlessctl task list --mine -A
    cloudlessctl task list orders -o json
    """
    if "/" in (workflow := run_options.workflow_name(workflow)):
        workflow, run = "", workflow
    request = task_pb2.ListHumanTasksRequest(
        namespace="" if all_namespaces else app.namespace,
        all_namespaces=all_namespaces,
        workflow=workflow,
        run_id=calls.id_of(run) if run else 0,
        mine=mine,
    )
    found, _ = rpc.ListHumanTasks.pages(app.client, request)
    first, now_ms = 0 if all_namespaces else 1, app.clock.now_ms()
    header = ["NAMESPACE", "RUN", "STEP", "TOKEN", "TYPE", "WORKFLOW", "FOR", "AGE", "DUE IN", "TITLE"][first:]
    cells = [_cells(item, now_ms)[first:] for item in found]
    empty = "no open tasks" + ("" if all_namespaces else f" in namespace {app.namespace}")
    formats.print_list(app, format, map(calls.data, found), header, cells, empty=empty, no_headers=no_headers)


def _cells(task: task_pb2.HumanTask, now_ms: int) -> list[object]:
    due = span(task.deadline_ms - now_ms) if task.deadline_ms else "-"
    who, title = status.cut(_who(task), 40), status.cut(_title(task), 80) or "-"
    named = [task.namespace, task.run_id, task.step, task.token, task.type, task.workflow]
    return [*named, who, age(task.created_ms, now_ms), due, title]


def _who(found: task_pb2.HumanTask) -> str:
    """Returns the task's assignee, or else its candidates, or "any operator"."""
    return str(found.assignee or ",".join(found.candidates) or "any operator")


def _title(found: task_pb2.HumanTask) -> str:
    """Returns the task's title, or its name if it is a user task without one."""
    return str(found.title or (found.name if found.type == "user" else ""))


@command("show")
def show(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    token: run_options.Token = 0,
    format: options.DataOutput = "table",
) -> None:
    """Show a task's details and the fields of its form.

    \b
    cloudlessctl task show run/12
    cloudlessctl task show run/12 review -o json
    """
    found = _call(app, rpc.GetHumanTask, run, step, token).task
    if format != "table":
        formats.print_data(app, format, calls.data(found))
        return
    lines = [
        pair("Task", f"{found.type} {found.step} of run/{found.run_id}, workflow {found.workflow}"),
        pair("Title", _title(found)),
        pair("Assignee", found.assignee),
        pair("Candidates", ", ".join(found.candidates) or ("" if found.assignee else "any operator")),
        pair("Created", instant(found.created_ms)),
        pair("Due", instant(found.deadline_ms)),
        *block("Input", _input(found)),
    ]
    verb = "approve" if found.type == "approval" else "complete"
    if verb == "complete":
        cells = [form.cells(field) for field in form.fields(_schema(found))]
        lines += block("Fields", rows(["NAME", "TYPE", "REQUIRED", "DESCRIPTION"], cells))
    chosen = (found.step, *(("--token", token) if token else ()))
    answer = calls.command(app, found.namespace, "task", verb, f"run/{found.run_id}", *chosen)
    app.print_lines((*lines, pair("Next", answer + (" (or reject)" if verb == "approve" else ""))))


def _input(found: task_pb2.HumanTask) -> list[str]:
    """Returns the task's input as lines of JSON."""
    value = json.loads(found.input_json or "null")
    if found.type != "user" and isinstance(value, dict):  # its title is shown apart
        value = value.get("input")
    return [] if value is None else [table.safe(line) for line in formats.to_json(value).split("\n")]


def _schema(found: task_pb2.HumanTask) -> object:
    return json.loads(found.schema_json or "null")


@command("claim")
def claim(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    token: run_options.Token = 0,
    assignee: Annotated[str, typer.Option("--for", metavar="USER", help="Assign it to another user; for admins.")] = "",
    force: Annotated[bool, typer.Option("--force", help="Take it from its assignee; for admins.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Become a task's assignee, so that nobody else can complete it.

    \b
    cloudlessctl task claim run/12 review
    cloudlessctl task claim run/12 review --for user/alice --force
    """
    found = _call(app, rpc.ClaimHumanTask, run, step, token, assignee=assignee, force=force).task
    _report(app, run, found, f"is assigned to {found.assignee}", format)


@command("release")
def release(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    token: run_options.Token = 0,
    format: options.DataOutput = "table",
) -> None:
    """Return a claimed task to its candidates.

    \b
    cloudlessctl task release run/12 review
    """
    _report(app, run, _call(app, rpc.ReleaseHumanTask, run, step, token).task, "released", format)


@command("complete")
def complete(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    sets: run_options.Sets = (),
    file: run_options.File = "",
    comment: _Comment = "",
    token: run_options.Token = 0,
    format: options.DataOutput = "table",
) -> None:
    """Submit a form, so that its run continues.

    Without --set and -f, it asks for each field on a terminal. An answer that does not match the form's schema is
    refused, and the task stays open.

    \b
    cloudlessctl task complete run/12
    cloudlessctl task complete run/12 address --set city=Turku --set floor=3
    cloudlessctl task complete run/12 -f answer.json
    """
    found = _call(app, rpc.GetHumanTask, run, step, token).task
    schema = _schema(found)
    if sets or file:
        answer = values.build("the answer", file=file, sets=sets, schema=lambda: schema)
        if found.type == "user":
            form.check_names(app, schema, sets)
            form.add_defaults(schema, answer)
    elif found.type == "approval":
        raise usage(f"{found.step} is an approval", "use `task approve` or `task reject`")
    elif not (fields := form.fields(schema)):
        answer = {}
    elif sys.stdin.isatty():
        for line in (table.safe(_title(found) or found.step), *_input(found)):
            app.note(line)
        answer = form.ask(app, fields)
    else:
        names = table.safe(", ".join(field.name for field in fields))
        raise usage("cannot prompt for the form's fields without a terminal", f"use --set or -f; it has: {names}")
    text = json_values.checked(answer, "the answer")
    # Use the task's key: while the user typed, a loop may have opened another task at the same step.
    try:
        done = _call(app, rpc.CompleteHumanTask, run, "", found.token, key=found.key, output_json=text, comment=comment)
    except InvalidArgument as error:
        if error.reason != "InvalidOutput" or error.remedy or not form.fields(schema):
            raise
        chosen = (found.step, *(("--token", token) if token else ()))
        listing = calls.command(app, found.namespace, "task", "show", f"run/{found.run_id}", *chosen)
        remedy = f"the task stays open; `{listing}` lists its fields"
        raise InvalidArgument(error.message, reason=error.reason, remedy=remedy) from None
    _report(app, run, done, "completed", format)


@command("approve")
def approve(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    comment: _Comment = "",
    token: run_options.Token = 0,
    format: options.DataOutput = "table",
) -> None:
    """Approve. The step's output is then `approved: true`, with your name and comment.

    \b
    cloudlessctl task approve run/12 -m "within budget"
    """
    done = _call(app, rpc.DecideHumanTask, run, step, token, approved=True, comment=comment)
    _report(app, run, done, "approved", format)


@command("reject")
def reject(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    comment: _Comment = "",
    token: run_options.Token = 0,
    format: options.DataOutput = "table",
) -> None:
    """Reject. The step succeeds with the output `approved: false`, and the workflow decides what follows.

    \b
    cloudlessctl task reject run/12 review -m "the figures are last month's"
    """
    done = _call(app, rpc.DecideHumanTask, run, step, token, approved=False, comment=comment)
    _report(app, run, done, "rejected", format)


def _call(app: App, method: Unary[Any, Response], run: str, step: str, token: int, **fields: Any) -> Response:
    """Calls a task RPC for the task that the run, step and token name."""
    named = {"namespace": app.namespace, "run_id": calls.id_of(run), "step": step, "token": token}
    return method(app.client, method.request(**named, **fields))


def _report(
    app: App,
    run: str,
    result: task_pb2.CompleteHumanTaskResponse | task_pb2.DecideHumanTaskResponse | task_pb2.HumanTask,
    what: str,
    format: str,
) -> None:
    formats.print_result(app, format, calls.data(result), table.safe(f"run/{calls.id_of(run)} {result.step} {what}"))


task.add(list_, show, claim, release, complete, approve, reject)
