"""`workflow cancel`, `rerun`, `resolve`, `set` and `move`: operator actions on a run."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources.run import calls, values
from cloudless.ctl.resources.run import wait as waiting
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.values import json_values

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2


def _steps(flag: str, help: str) -> Any:
    return typer.Option(flag, metavar="STEP", autocompletion=run_options.complete_steps, help=f"{help}; repeatable.")


@command("cancel")
def cancel(
    app: App,
    *,
    run: run_options.Run,
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="For the run's history.")] = "",
    format: options.Output = "table",
) -> None:
    """Cancel a run, with its jobs, its open tasks and the runs that it called.

    \b
    cloudlessctl workflow cancel run/12 --reason "ordered twice"
    """
    response = calls.call(app, rpc.CancelWorkflowRun, calls.id_of(run), reason=reason)
    waiting.report(app, response.run, "cancelled", format)


@command("rerun")
def rerun(
    app: App,
    *,
    run: run_options.Run,
    steps: Annotated[tuple[str, ...], _steps("--from", "Top-level step to start from")] = (),
    only: Annotated[bool, typer.Option("--only", help="Leave out the steps that depend on them.")] = False,
    latest: Annotated[bool, typer.Option("--latest", help="Use the current version of the workflow.")] = False,
    wait: run_options.Wait = False,
    timeout: run_options.Timeout = "",
    format: options.Output = "table",
) -> None:
    """Run steps again: by default those that failed or did not finish, and those after them.

    It is the same run, and the other steps keep their outputs. So do the finished items of a fan-out, unless --from
    names it. The run stays on its version: after you have applied a fix, add --latest.

    \b
    cloudlessctl workflow rerun run/12 --wait
    cloudlessctl workflow rerun run/12 --from load
    cloudlessctl workflow rerun run/12 --latest
    """
    timeout_ms = run_options.timeout_ms(timeout, wait=wait)
    response = calls.call(app, rpc.RerunWorkflowRun, calls.id_of(run), steps=steps, only=only, latest=latest)
    said = f"runs again on version {response.run.generation}" if latest else "runs again"
    if not latest:
        _note_newer_version(app, response.run)
    waiting.report(app, response.run, said, format, wait=wait, timeout_ms=timeout_ms)


def _note_newer_version(app: App, run: run_pb2.WorkflowRun) -> None:
    with suppress(CloudlessError):  # the rerun has begun, so the command must not fail
        request = workflow_pb2.GetWorkflowRequest(namespace=run.namespace, name=run.workflow)
        current = rpc.GetWorkflow(app.client, request).workflow.generation
        if current > run.generation:
            app.note(f"note: run/{run.id} stays on version {run.generation}; version {current} needs --latest")


@command("migrate")
def migrate(app: App, *, run: run_options.Run, format: options.Output = "table") -> None:
    """Move a live run to the current version of its workflow.

    Finished steps keep their results. A running job, http or ai step that has changed starts again. If a step does not
    fit the new version, nothing changes. For a run that has failed, use `workflow rerun --latest`.

    \b
    cloudlessctl apply -f orders.yaml
    cloudlessctl workflow migrate run/12
    """
    moved = calls.call(app, rpc.MigrateWorkflowRun, calls.id_of(run)).run
    advice = "; retry its incidents with `workflow resolve`" if moved.incidents else ""
    waiting.report(app, moved, f"is on version {moved.generation}{advice}", format)


@command("resolve")
def resolve(
    app: App,
    *,
    run: run_options.Run,
    step: run_options.Step = "",
    action: Annotated[
        Literal["retry", "skip", "fail"],
        typer.Option("--action", help="Retry the step, skip it, or fail it."),
    ] = "retry",
    token: run_options.Token = 0,
    wait: run_options.Wait = False,
    timeout: run_options.Timeout = "",
    format: options.Output = "table",
) -> None:
    """Resolve the incidents of a run, or of one step.

    Fix the cause first, for example with `workflow set`; otherwise a retry raises the incident again.

    \b
    cloudlessctl workflow resolve run/12 --wait
    cloudlessctl workflow resolve run/12 notify --action skip
    """
    timeout_ms = run_options.timeout_ms(timeout, wait=wait)
    response = calls.call(app, rpc.ResolveIncident, calls.id_of(run), step=step, token=token, action=action)
    said = f"had {response.resolved} incident{'s' * (response.resolved != 1)} resolved"
    if left := response.run.incidents:
        said += f", and has {left} open"
    waiting.report(app, response.run, said, format, wait=wait, timeout_ms=timeout_ms)


@command("set")
def set_(
    app: App,
    *,
    run: run_options.Run,
    variables: Annotated[tuple[str, ...], typer.Argument(metavar="[NAME=VALUE...]")] = (),
    file: run_options.File = "",
    token: run_options.Token = 0,
    local: Annotated[
        bool, typer.Option("--local", help="Set them at --token, even if an outer scope has them.")
    ] = False,
    format: options.Output = "table",
) -> None:
    """Set variables of a live run. Each is replaced as a whole.

    A value is JSON, or else text. `workflow context` shows the current values.

    \b
    cloudlessctl workflow set run/12 limit=500 'address={"city": "Turku"}'
    cloudlessctl workflow set run/12 -f variables.json
    """
    if not variables and not file:
        raise usage("no variable was given", "write NAME=VALUE, or give a file with -f")
    text = _variables(variables, file)
    response = calls.call(
        app, rpc.SetWorkflowRunVariables, calls.id_of(run), variables_json=text, token=token, local=local
    )
    waiting.report(app, response.run, "variables set", format)


@command("move")
def move(
    app: App,
    *,
    run: run_options.Run,
    sources: Annotated[tuple[str, ...], _steps("--from", "Step to cancel")] = (),
    targets: Annotated[tuple[str, ...], _steps("--to", "Step to start")] = (),
    tokens: Annotated[
        tuple[int, ...], typer.Option("--token", metavar="N", min=1, max=2**62, help="Token to cancel; repeatable.")
    ] = (),
    scope: Annotated[int, options.number("--scope", "Token of the scope in which to start.")] = 0,
    sets: run_options.Sets = (),
    format: options.Output = "table",
) -> None:
    """Cancel steps of a live run and start others, in one change.

    It is for BPMN processes and for steps that are ordered by `next`. For steps with `needs`, use `workflow rerun`.

    \b
    cloudlessctl workflow move run/12 --from review --to ship --set approved=true
    """
    if not (sources or targets or tokens):
        raise usage("nothing to move", "name steps with --from and --to")
    response = calls.call(
        app,
        rpc.MoveWorkflowRun,
        calls.id_of(run),
        cancel_steps=sources,
        cancel_tokens=tokens,
        start_steps=targets,
        scope=scope,
        variables_json=_variables(sets, "") if sets else "",
    )
    waiting.report(
        app, response.run, "moved" if response.run.phase == "Running" else f"moved; it is {response.run.phase}", format
    )


def _variables(sets: tuple[str, ...], file: str) -> str:
    for name in (each.partition("=")[0] for each in sets):
        if "." in name:  # it would drop the variable's other fields
            whole = name.partition(".")[0]
            raise usage(f"cannot set {name}: a variable is replaced as a whole", f"write '{whole}={{...}}'")
    return json_values.checked(values.build("the file", file=file, sets=sets, schema=lambda: None), "the variables")
