"""Shows the end of the log of the job at which a run failed."""

import contextlib
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import step_job_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.run import calls
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

_LINES: Final = 20
_LINE_CHARS_MAX: Final = 500


def show(app: App, run: run_pb2.WorkflowRun) -> None:
    """Prints the last log lines of the job at which the run failed. API errors are ignored, because this only
    supplements the run's error. A viewer may not read logs."""
    if run.phase != "Failed" or not any(step.id == run.error.step and step.type == "job" for step in run.steps):
        return
    with contextlib.suppress(CloudlessError):
        if lines := _log(app, run).decode(errors="replace").splitlines()[-_LINES:]:
            app.note(f"last lines of step {run.error.step}:")
            for line in lines:
                app.note(f"  {safe(line[:_LINE_CHARS_MAX])}")


def _log(app: App, run: run_pb2.WorkflowRun) -> bytes:
    """Fetches the last log lines of the failed attempt of the step at which the run failed."""
    # The error of a fan-out is that of the first item that failed in its last visit.
    history = calls.history(app, run.id, run.error.step)
    visit = next(step.token for step in run.steps if step.id == run.error.step)
    failed = [entry.token for entry in history if entry.type == "step.failed" and entry.attempt]
    failed = [token for token in failed if token >= visit][:1] or failed
    request = step_job_pb2.GetStepLogsRequest(
        namespace=run.namespace, run=run.id, step=run.error.step, token=failed[-1] if failed else 0, tail_lines=_LINES
    )
    messages, cancel = rpc.GetStepLogs(app.client, request)
    try:
        return b"".join(message.data for message in messages)
    finally:
        cancel()
