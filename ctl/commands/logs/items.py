"""Lists the running items of a batch, and prints the output of one."""

import json
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import batch_pb2, workflow_pb2
from cloudless.core.batch import BATCH_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.commands.logs.steps import Source, StepLogs
from cloudless.ctl.output import table
from cloudless.ctl.resources.run import calls
from cloudless.errors import NotFound
from cloudless.wording import span

_LISTED_MAX: Final = 1000


def show(app: App, batch: str, text: str, *, follow: bool, tail: int, as_json: bool) -> int:
    """Prints the output of the oldest running item with the input `text`. Without that, it takes the only running item,
    or lists them. Raises NotFound (BatchNotFound, ItemNotRunning)."""
    request = batch_pb2.ListBatchNodesRequest(
        namespace=app.namespace, workflow=batch, running_max=_LISTED_MAX, input=text
    )
    survey = rpc.ListBatchNodes(app.client, request)
    running = survey.running
    if not running:
        _require_batch(app, batch)
    if as_json:
        items = [{"input": entry.input, "node": entry.node, "seconds": entry.running_ms / 1000} for entry in running]
        app.print(json.dumps({"batch": batch, "running": items}, indent=2))
    elif not running:
        listing = calls.command(app, app.namespace, "logs", f"batch/{batch}")
        raise NotFound(
            f"no item of {batch}{f' with the input {text[:200]!r}' if text else ''} runs now",
            reason="ItemNotRunning",
            remedy=f"`{listing}` lists those that do" if text else "the `map` command collects those that have ended",
        )
    elif text or len(running) == 1:
        item = running[0]
        app.note(table.safe(f"{item.input} has run on {item.node} for {span(item.running_ms)}"))
        reader = StepLogs(app, item.run, container="", follow=follow, tail=tail, prefix=False)
        reader.copy(Source("", item.token, is_item=True))
    else:
        table.show(app, ("NODE", "TIME", "INPUT"), [(job.node, span(job.running_ms), job.input) for job in running])
        following = calls.command(app, app.namespace, "logs", f"batch/{batch}", "INPUT", "-f")
        app.note(f"hint: `{following}` follows the output of one")
    return 0


def _require_batch(app: App, batch: str) -> None:
    """Raises NotFound unless the namespace has a workflow of this batch's name."""
    try:
        rpc.GetWorkflow(app.client, workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=batch))
    except NotFound:
        listing = calls.command(app, app.namespace, "get", "workflows", "-l", BATCH_LABEL)
        raise NotFound(
            f"namespace {app.namespace} has no batch {batch[:70]}",
            reason="BatchNotFound",
            remedy=f"a batch is removed once its results are collected; `{listing}` lists the others",
        ) from None
