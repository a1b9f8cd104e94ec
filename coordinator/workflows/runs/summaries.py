"""Derives what a change of a run shows outside the run: its row in lists, and the fabric's events."""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from cloudless.coordinator.workflows.runs.commands import RunEvent, StoredRun
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Role, Run, Status
from cloudless.workflow.engine.tokens import sensors
from cloudless.workflow.engine.values import json_values

NOT_DELIVERED: Final = "NotDelivered"  # in a row, as the error code of a run that has no error of its own
_EVENTS_MAX: Final = 4  # of one change: a fan-out can raise a thousand incidents at once
_EVENTS: Final[dict[str, tuple[str, str, bool]]] = {
    Type.RUN_STARTED: ("workflow.run_started", "started", False),
    Type.RUN_RERUN: ("workflow.run_started", "started again", False),
    Type.RUN_SUCCEEDED: ("workflow.run_succeeded", "succeeded", False),
    Type.RUN_FAILED: ("workflow.run_failed", "failed", True),
    Type.RUN_CANCELLED: ("workflow.run_cancelled", "was cancelled", False),
    Type.INCIDENT_RAISED: ("workflow.incident", "has an incident", True),
}


def summary(graph: Graph, run: Run) -> StoredRun:
    """Returns the run's row for lists, with an expiry time once the run is done."""
    header, origin = run.header, run.header.origin
    start_ms, end_ms = (origin.logical_ms and origin.interval_ms) or (origin.logical_ms, origin.logical_ms)
    return StoredRun(
        id=origin.id,
        namespace=origin.namespace,
        workflow=origin.workflow,
        version=origin.version,
        generation=origin.generation,
        phase=header.phase.value,
        cause=origin.cause,
        actor=origin.actor,
        start_key=origin.key,
        parent=origin.parent.run if origin.parent else 0,
        date_ms=origin.date_ms,
        created_ms=header.created_ms,
        started_ms=header.started_ms,
        ended_ms=header.ended_ms,
        expires_ms=header.ended_ms + graph.definition.retention_ms if run.done else 0,
        error_code=header.failure.code if header.failure else NOT_DELIVERED if header.undelivered else "",
        warnings=header.warnings,
        logical_ms=origin.logical_ms,
        interval_start_ms=start_ms,
        interval_end_ms=end_ms,
    )


def events(run: Run, history: Sequence[HistoryRecord]) -> tuple[RunEvent, ...]:
    """Returns the fabric events for new history records. They name the run and the step, but no message or value, which
    may be personal data."""
    found = []
    for record in history:
        if record.type in _EVENTS:
            type_, what, warning = _EVENTS[record.type]
            starts = record.type in (Type.RUN_STARTED, Type.RUN_RERUN)
            step = record.node or (run.header.failure.node if run.header.failure and not starts else "")
            found.append(RunEvent(type_, f"run {run.id} {what}" + (f" at step {step}" if step else ""), warning))
    steps = dict.fromkeys(undelivered_step(record) for record in history if record.type == Type.HOOK_FAILED)
    names = [f"the notification of step {step}" if step else "a lineage event" for step in list(steps)[:_EVENTS_MAX]]
    missed = (RunEvent("workflow.not_delivered", f"run {run.id} could not deliver {name}", True) for name in names)
    return (*missed, *found[-_EVENTS_MAX:])


def waiting_events(graph: Graph, before: Run | None, run: Run) -> tuple[RunEvent, ...]:
    """Returns an event for each step that has begun to wait. Only a step's first visit and attempt is reported, so that
    loops and sensors cannot flood the event log."""
    waits = islice(_new_waits(graph, before, run), _EVENTS_MAX)
    return tuple(RunEvent("workflow.run_waiting", f"run {run.id} waits for {wait}") for wait in waits)


def _new_waits(graph: Graph, before: Run | None, run: Run) -> Iterator[str]:
    """Yields a description of each first wait for a sensor, user, timer or message that just began."""
    for token in run.tokens.values():
        first = token.visit == (2 if token.role is Role.ITEM else 1) and token.attempt <= 1  # an item follows its body
        if not first or (before is not None and (old := before.tokens.get(token.id)) and old.status is token.status):
            continue
        node = graph.nodes[token.node]
        if sensors.is_waiting(node, token):
            yield f"a sensor at step {node.id}"
        elif token.status is Status.WAITING and not token.failures:  # a wait step counts no attempts
            what = "a user" if node.wait is None else "a timer" if node.wait.message is None else "a message"
            yield f"{what} at step {node.id}"


def undelivered_step(record: HistoryRecord) -> str:
    """Returns the step of a HOOK_FAILED record, or "" for a lineage event."""
    return str(json_values.decode(record.detail)["error"]["step"])
