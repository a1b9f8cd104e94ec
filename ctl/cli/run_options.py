"""Defines the arguments and options that the commands for workflow runs share."""

from typing import Annotated

import typer

from cloudless.ctl.cli import options
from cloudless.errors import CloudlessError
from cloudless.resources import registered


def complete_steps(ctx: typer.Context, incomplete: str) -> list[str]:
    """Returns the steps of the run that the command line names."""
    from cloudless.ctl.resources.run import calls

    # While an option lacks its value, the arguments are not assigned yet.
    named = ctx.params.get("run") or ctx.params.get("what") or next(iter(ctx.params.get("runs") or ctx.args), "")
    try:
        run = calls.get(options.app_of(ctx), named)
    except CloudlessError, OSError:
        return []
    return [step.id for step in run.steps]


Run = Annotated[str, typer.Argument(metavar="RUN", autocompletion=options.names_of("run"))]
Step = Annotated[str, typer.Argument(metavar="[STEP]", autocompletion=complete_steps)]
Workflow = Annotated[str, typer.Argument(metavar="[WORKFLOW]", autocompletion=options.names_of("workflow"))]
Token = Annotated[int, options.number("--token", "Token ID, if the step has several items or visits.")]
Sets = Annotated[
    tuple[str, ...],
    typer.Option("--set", metavar="NAME=VALUE", help="Set a field to JSON or text; a.b nests; repeatable."),
]
File = Annotated[
    str,
    options.path(
        "-f", "--filename", metavar="FILE|-", allow_dash=True, help="JSON or YAML file with the value, or - for stdin."
    ),
]
Wait = Annotated[bool, typer.Option("--wait", help="Show the run's progress, and exit with its outcome.")]
Timeout = Annotated[str, typer.Option("--timeout", metavar="DURATION", help="How long to wait.  [default: no limit]")]


def timeout_ms(timeout: str, *, wait: bool) -> int | None:
    """Parses `--timeout` into ms, or None if it is empty. Raises a usage error if it is given without `--wait`."""
    from cloudless.ctl.arguments import duration_ms, usage

    if timeout and not wait:
        raise usage("--timeout needs --wait", "the workflow's own `timeout` limits how long a run may take")
    return duration_ms(timeout, "--timeout") if timeout else None


def workflow_name(text: str) -> str:
    """Returns the NAME in `NAME` or `workflow/NAME`."""
    kind, slash, name = text.partition("/")
    return name if slash and name and kind.lower() in registered("Workflow").names else text
