"""Follows a run until it has finished, or until it needs a user's action."""

from collections.abc import Callable, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.client.client import deadline
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.run import calls, last_lines, progress, status
from cloudless.errors import DeadlineExceeded, FailedPrecondition, Unavailable

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

CONDITIONS: Final[Mapping[str, tuple[str, Callable[[Any], bool]]]] = {
    "task": (
        "a task",
        lambda run: any(token.executor == "human" and token.status == "waiting" for token in run.tokens),
    ),
    "incident": ("an incident", lambda run: bool(run.incidents)),
}


def follow(app: App, id: int, timeout_ms: int | None, until: Callable[[Any], bool] = lambda run: False) -> Any:
    """Shows its progress, and returns the run when it has finished or `until` holds."""
    resume = calls.command(app, app.namespace, "wait", f"run/{id}")
    run = None
    try:
        with closing(progress.on_stderr(app)) as shown:
            for run in calls.changes(app, id, None if timeout_ms is None else deadline(app.clock, timeout_ms)):
                shown.show(run)
                if until(run):
                    break
    except DeadlineExceeded:
        after = f" after {span(timeout_ms)}" if timeout_ms and timeout_ms >= 1000 else ""
        remedy = f"the run continues; `{resume}` waits again"
        raise DeadlineExceeded(f"run/{id} has not finished{after}", reason="RunNotFinished", remedy=remedy) from None
    except Unavailable as error:
        if run is None:
            raise
        remedy = f"the run is not lost; when a coordinator answers, `{resume}` waits again"
        raise Unavailable(error.message, reason=error.reason, remedy=remedy) from None
    except KeyboardInterrupt:
        cancel = calls.command(app, app.namespace, "workflow", "cancel", f"run/{id}")
        app.note(f"\nrun/{id} continues; `{resume}` waits again, and `{cancel}` stops it")
        raise
    return run


def outcome(app: App, id: int, timeout_ms: int | None, format: str = "table") -> None:
    """Prints the finished run. Raises FailedPrecondition unless it succeeded."""
    run = follow(app, id, timeout_ms)
    if format not in ("table", "wide"):
        show(app, run, format)
    elif run.phase == "Succeeded":
        warnings = f", with {run.warnings} warning{'s' if run.warnings > 1 else ''}" if run.warnings else ""
        app.print(f"run/{id} succeeded in {status.took(run, 0) or '0s'}{warnings}")
        if run.output_json not in ("", "null", "{}"):
            app.print(formats.to_json(calls.data(run)["output"]))
    if run.phase != "Succeeded":
        last_lines.show(app, run)
        raise _unsuccessful(app, run)


def report(
    app: App, run: run_pb2.WorkflowRun, what: str, format: str, *, wait: bool = False, timeout_ms: int | None = None
) -> None:
    """Prints the result of a command on a run or, with `wait`, the run's outcome."""
    if wait:
        app.note(f"run/{run.id} {what}")
        outcome(app, run.id, timeout_ms, format)
    elif format in ("table", "wide"):
        app.print(f"run/{run.id} {what}")
    else:
        show(app, run, format)


def condition(app: App, id: int, name: str, timeout_ms: int, format: str) -> None:
    """Waits until the run has a task or an incident, as `name` says. Raises FailedPrecondition if it ends first."""
    what, holds = CONDITIONS[name]
    run = follow(app, id, timeout_ms, holds)
    if not holds(run):
        raise FailedPrecondition(f"run/{id} ended without {what}: {run.phase}", reason="RunFinished")
    report(app, run, f"has {what}", format)


def show(app: App, run: run_pb2.WorkflowRun, format: str) -> None:
    """Prints the run in a machine-readable format, as `get` does."""
    formats.show_data(app, format, [run], single=True, data=calls.data, name=lambda item: f"run/{item.id}")


def _unsuccessful(app: App, run: run_pb2.WorkflowRun) -> FailedPrecondition:
    """Returns the error that reports a cancelled or failed run."""
    if run.phase == "Cancelled":
        reason = f": {table.safe(run.error.message)}" if run.error.message else ""
        return FailedPrecondition(f"run/{run.id} was cancelled{reason}", reason="RunCancelled")
    where = f" at {status.step_name(run.error.step)}" if run.error.step else ""
    message = table.safe(f"run/{run.id} failed{where}: {status.error(run.error)}")
    return FailedPrecondition(message, reason="RunFailed", remedy=status.after_failure(app, run))
