"""Defines the table columns and the description of runs."""

import contextlib
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import run_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import block, pair
from cloudless.ctl.resources.resource import Column, Query, Resource
from cloudless.ctl.resources.run import calls, status
from cloudless.errors import Unavailable

LISTED: Final = 100
_POLL_S: Final = 1.0
_VALUE_CHARS: Final = 400


def _items(app: App, query: Query) -> tuple[list[run_pb2.WorkflowRun], int]:
    """Returns the newest runs and revision 0, printing a note if there are more."""
    request = run_pb2.ListWorkflowRunsRequest(namespace=query.namespace, all_namespaces=query.all_namespaces)
    runs, more = calls.newest(app, request, LISTED)
    if more and not app.completes:
        app.note(
            f"note: these are the newest {LISTED} runs; `cloudlessctl workflow runs --help` shows how to get others"
        )
    return runs, 0


def changed(app: App, query: Query, shown: Sequence[Any]) -> Iterator[run_pb2.WorkflowRun]:
    """Polls forever for new and changed runs among the newest, because the API watches only single runs."""
    known = {run.id: run for run in shown}
    while True:
        time.sleep(_POLL_S)
        request = run_pb2.ListWorkflowRunsRequest(namespace=query.namespace, all_namespaces=query.all_namespaces)
        with contextlib.suppress(Unavailable):  # an election
            runs, _ = calls.newest(app, request, LISTED)
            yield from (run for run in reversed(runs) if known.get(run.id) != run)
            known = {run.id: run for run in runs}


def _delete(app: App, namespace: str, name: str, _force: bool) -> None:
    request = run_pb2.DeleteWorkflowRunRequest(namespace=namespace, id=calls.id_of(name))
    rpc.DeleteWorkflowRun(app.client, request)


def _describe(app: App, run: run_pb2.WorkflowRun) -> Iterator[str]:
    from cloudless.ctl.resources.run import drawing, obstacles

    run = run if run.uid else calls.get(app, str(run.id))  # list items have no steps
    now_ms = app.clock.now_ms()
    yield pair("Run", run.id)
    yield pair("Namespace", run.namespace)
    yield pair("Workflow", f"{run.workflow}, generation {run.generation}")
    yield pair("Status", status.phase(run))
    if run.error.code:
        yield pair(
            "Error", status.error(run.error) + (f" (at {status.step_name(run.error.step)})" if run.error.step else "")
        )
    yield pair(
        "Cause", run.cause + (f" by run/{run.parent}" if run.parent else f" by {run.actor}" if run.actor else "")
    )
    if run.key:
        yield pair("Key", run.key)
    if run.logical_date_ms:
        yield pair("Logical date", instant(run.logical_date_ms))
    if run.interval_start_ms != run.interval_end_ms:
        yield pair("Data interval", f"{instant(run.interval_start_ms)} to {instant(run.interval_end_ms)}")
    if run.date_ms not in (run.created_ms, run.logical_date_ms):
        yield pair("Date", instant(run.date_ms))
    yield pair("Started", instant(run.started_ms))
    if run.ended_ms:
        yield pair("Ended", f"{instant(run.ended_ms)}, after {status.took(run, now_ms) or '0s'}")
    if run.expires_ms:
        yield pair("Kept until", instant(run.expires_ms))
    for label, text in (("Input", run.input_json), ("Output", run.output_json)):
        if text not in ("", "null"):
            yield pair(
                label, text if len(text) <= _VALUE_CHARS else text[:_VALUE_CHARS] + "... (`get -o json` shows all)"
            )
    yield pair("Steps", status.tally(run))
    drawn = drawing.lines(calls.graph_of(app, run.namespace, run.workflow, run.version))
    yield from (f"  {line}" for line in table.layout(drawing.RUN_HEADER, drawing.of_run(drawn, run, now_ms)))
    if incidents := [token for token in run.tokens if token.status == "incident"]:
        texts = dict.fromkeys(f"{token.step or 'the run'}: {status.error(token.error)}" for token in incidents)
        yield from block("Incidents", map(table.safe, list(texts)[:10]))
    if run.undelivered:
        yield from block("Not delivered", status.undelivered(run))
    if found := obstacles.of(app, run):
        yield from block("Blocked", map(table.safe, found))
    if hints := status.hints(app, run):
        yield from block("Next", map(table.safe, hints))


RUN: Final = Resource(
    kinds.RUN,
    (
        Column("ID", lambda r, _: str(r.id)),
        Column("WORKFLOW", lambda r, _: r.workflow),
        Column("STATUS", lambda r, _: status.phase(r)),
        Column("CAUSE", lambda r, _: r.cause),
        Column("TOOK", lambda r, at: status.took(r, at.now_ms)),
        Column("AGE", lambda r, at: age(r.created_ms, at.now_ms)),
        Column("ERROR", lambda r, _: status.error_cell(r)),
        Column("DATE", lambda r, _: instant(r.logical_date_ms or r.date_ms), wide=True),
        Column("GENERATION", lambda r, _: str(r.generation), wide=True),
        Column("WARNINGS", lambda r, _: str(r.warnings), wide=True),
        Column("BY", lambda r, _: f"run/{r.parent}" if r.parent else r.actor, wide=True),
        Column("KEY", lambda r, _: r.key, wide=True),
    ),
    _items,
    calls.get,
    lambda r: str(r.id),
    _describe,
    namespace=lambda r: r.namespace,
    data=calls.data,
    has_labels=False,
    delete=_delete,
)
