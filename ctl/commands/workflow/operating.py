"""Implements `workflow cancel`, `rerun`, `migrate`, `resolve`, `set` and `move`, the operator's actions on runs."""

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options, run_options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.workflow import selection as selecting
from cloudless.ctl.commands.workflow.selection import Operation, Selection
from cloudless.ctl.resources.run import calls, values
from cloudless.ctl.resources.run import wait as waiting
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.values import json_values

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2


def _steps_option(flag: str, help: str) -> object:
    return typer.Option(flag, metavar="STEP", autocompletion=run_options.complete_steps, help=f"{help}; repeatable.")


@command("cancel")
def cancel(
    app: App,
    *,
    runs: selecting.Runs = (),
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="For the run's history.")] = "",
    workflow: selecting.Workflow = "",
    statuses: selecting.Statuses = (),
    since: selecting.Since = "",
    older_than: selecting.OlderThan = "",
    dry_run: selecting.DryRun = False,
    yes: selecting.Yes = False,
    format: options.Output = "table",
) -> None:
    """Cancel runs, with their jobs, their open tasks and the runs that they called.

    --workflow selects that workflow's queued and running runs. The command lists them, and asks before it goes on.

    \b
    cloudlessctl workflow cancel run/12 --reason "ordered twice"
    cloudlessctl workflow cancel --workflow orders --older-than 48h --dry-run
    """

    def act(run_id: int) -> tuple[run_pb2.WorkflowRun, str]:
        return calls.call(app, rpc.CancelWorkflowRun, run_id, reason=reason).run, "cancelled"

    selection = Selection(runs, workflow, statuses, since=since, older_than=older_than, dry_run=dry_run, yes=yes)
    selecting.perform(app, selection, Operation(verb="cancel", act=act), format)


@command("rerun")
def rerun(
    app: App,
    *,
    runs: selecting.Runs = (),
    steps: Annotated[tuple[str, ...], _steps_option("--from", "Top-level step to start from")] = (),
    only: Annotated[bool, typer.Option("--only", help="Leave out the steps that depend on them.")] = False,
    latest: Annotated[bool, typer.Option("--latest", help="Use the current version of the workflow.")] = False,
    workflow: selecting.Workflow = "",
    statuses: selecting.Statuses = (),
    since: selecting.Since = "",
    older_than: selecting.OlderThan = "",
    dry_run: selecting.DryRun = False,
    yes: selecting.Yes = False,
    wait: run_options.Wait = False,
    timeout: run_options.Timeout = "",
    format: options.Output = "table",
) -> None:
    """Run steps again: by default those that failed or did not finish, and those after them.

    It is the same run, and the other steps keep their outputs. So do the finished items of a fan-out, unless --from
    names it. The run stays on its version: after you have applied a fix, add --latest.

    --workflow selects that workflow's failed runs, or those that --status names.

    \b
    cloudlessctl workflow rerun run/12 --wait
    cloudlessctl workflow rerun run/12 --from load
    cloudlessctl workflow rerun run/12 --latest
    cloudlessctl workflow rerun --workflow orders --since 24h --latest
    """
    timeout_ms = run_options.timeout_ms(timeout, wait=wait)

    def act(run_id: int) -> tuple[run_pb2.WorkflowRun, str]:
        """Reruns one run, and returns it with a phrase that describes the outcome."""
        run = calls.call(app, rpc.RerunWorkflowRun, run_id, steps=steps, only=only, latest=latest).run
        if not latest:
            _note_newer_version(app, run)
        return run, f"runs again on version {run.generation}" if latest else "runs again"

    selection = Selection(runs, workflow, statuses, since=since, older_than=older_than, dry_run=dry_run, yes=yes)
    operation = Operation(verb="rerun", act=act, default_phases=("Failed",), phases=calls.FINISHED)
    selecting.perform(app, selection, operation, format, wait=wait, timeout_ms=timeout_ms)


def _note_newer_version(app: App, run: run_pb2.WorkflowRun) -> None:
    """Prints a note if the workflow has a newer version than the run's, ignoring API errors."""
    with suppress(CloudlessError):  # the rerun has begun, so the command must not fail
        request = workflow_pb2.GetWorkflowRequest(namespace=run.namespace, name=run.workflow)
        current = rpc.GetWorkflow(app.client, request).workflow.generation
        if current > run.generation:
            app.note(f"note: run/{run.id} stays on version {run.generation}; version {current} needs --latest")


@command("migrate")
def migrate(
    app: App,
    *,
    runs: selecting.Runs = (),
    workflow: selecting.Workflow = "",
    statuses: selecting.Statuses = (),
    since: selecting.Since = "",
    older_than: selecting.OlderThan = "",
    dry_run: selecting.DryRun = False,
    yes: selecting.Yes = False,
    format: options.Output = "table",
) -> None:
    """Move live runs to the current version of their workflow.

    Finished steps keep their results. A running job, http or ai step that has changed starts again. If a step does not
    fit the new version, nothing changes. For a run that has failed, use `workflow rerun --latest`.

    --workflow selects that workflow's live runs on older versions.

    \b
    cloudlessctl apply -f orders.yaml
    cloudlessctl workflow migrate run/12
    cloudlessctl workflow migrate --workflow orders
    """

    def act(run_id: int) -> tuple[run_pb2.WorkflowRun, str]:
        """Migrates one run, and returns it with a phrase that names its new version."""
        moved = calls.call(app, rpc.MigrateWorkflowRun, run_id).run
        advice = "; retry its incidents with `workflow resolve`" if moved.incidents else ""
        return moved, f"is on version {moved.generation}{advice}"

    selection = Selection(runs, workflow, statuses, since=since, older_than=older_than, dry_run=dry_run, yes=yes)
    operation = Operation(verb="migrate", act=act, applies=lambda run, current: run.version != current.version)
    selecting.perform(app, selection, operation, format)


@command("resolve")
def resolve(
    app: App,
    *,
    run: Annotated[str, typer.Argument(metavar="[RUN]", autocompletion=options.names_of("run"))] = "",
    step: run_options.Step = "",
    action: Annotated[
        Literal["retry", "skip", "fail"],
        typer.Option("--action", help="Retry the step, skip it, or fail it."),
    ] = "retry",
    token: run_options.Token = 0,
    workflow: selecting.Workflow = "",
    since: selecting.Since = "",
    older_than: selecting.OlderThan = "",
    dry_run: selecting.DryRun = False,
    yes: selecting.Yes = False,
    wait: run_options.Wait = False,
    timeout: run_options.Timeout = "",
    format: options.Output = "table",
) -> None:
    """Resolve the incidents of a run, or of one step.

    Fix the cause first, for example with `workflow set`; otherwise a retry raises the incident again.

    --workflow selects that workflow's runs that have incidents.

    \b
    cloudlessctl workflow resolve run/12 --wait
    cloudlessctl workflow resolve run/12 notify --action skip
    cloudlessctl workflow resolve --workflow orders --yes
    """
    timeout_ms = run_options.timeout_ms(timeout, wait=wait)
    if token and not run:
        raise usage("--token needs a run", "name the run, or leave out --token")

    def act(run_id: int) -> tuple[run_pb2.WorkflowRun, str]:
        """Resolves one run's incidents, and returns the run with a phrase that counts them."""
        response = calls.call(app, rpc.ResolveIncident, run_id, step=step, token=token, action=action)
        said = f"had {response.resolved} incident{'' if response.resolved == 1 else 's'} resolved"
        if left := response.run.incidents:
            said += f", and has {left} open"
        return response.run, said

    runs = (run,) if run else ()
    selection = Selection(runs, workflow, (), since=since, older_than=older_than, dry_run=dry_run, yes=yes)
    operation = Operation(verb="resolve", act=act, applies=lambda item, _: item.incidents > 0)
    selecting.perform(app, selection, operation, format, wait=wait, timeout_ms=timeout_ms)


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
    sources: Annotated[tuple[str, ...], _steps_option("--from", "Step to cancel")] = (),
    targets: Annotated[tuple[str, ...], _steps_option("--to", "Step to start")] = (),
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
    """Returns the variables of the flags and the file as JSON. Refuses a dotted name, as each is replaced whole."""
    for name in (text.partition("=")[0] for text in sets):
        if "." in name:  # it would drop the variable's other fields
            whole = name.partition(".")[0]
            raise usage(f"cannot set {name}: a variable is replaced as a whole", f"write '{whole}={{...}}'")
    return json_values.checked(values.build("the file", file=file, sets=sets, schema=lambda: None), "the variables")
