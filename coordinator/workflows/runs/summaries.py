"""What a change of a run shows outside the run: its row in lists, and the fabric's events."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.coordinator.workflows.runs.commands import RunEvent, StoredRun
from cloudless.workflow.engine.graph import Graph
from cloudless.workflow.engine.history import HistoryRecord, Type
from cloudless.workflow.engine.run import Run
from cloudless.workflow.engine.values import json_values

NOT_DELIVERED: Final = "NotDelivered"  # in a row, as the error code of a run that has no error of its own
_EVENTS_MAX: Final = 4  # of one change: a fan-out can raise a thousand incidents at once
_EVENTS: Final[dict[str, tuple[str, str, bool]]] = {
    Type.RUN_SUCCEEDED: ("workflow.run_succeeded", "succeeded", False),
    Type.RUN_FAILED: ("workflow.run_failed", "failed", True),
    Type.RUN_CANCELLED: ("workflow.run_cancelled", "was cancelled", False),
    Type.INCIDENT_RAISED: ("workflow.incident", "has an incident", True),
}


def summary(graph: Graph, run: Run) -> StoredRun:
    header, origin = run.header, run.header.origin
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
    )


def events(run: Run, history: Sequence[HistoryRecord]) -> tuple[RunEvent, ...]:
    """They name the run and the step, but no message or value, which may be personal data."""
    found = []
    for record in history:
        if record.type in _EVENTS:
            type_, what, warning = _EVENTS[record.type]
            step = record.node or (run.header.failure.node if run.header.failure else "")
            found.append(RunEvent(type_, f"run {run.id} {what}" + (f" at step {step}" if step else ""), warning))
    steps = dict.fromkeys(undelivered_step(record) for record in history if record.type == Type.HOOK_FAILED)
    names = [f"the notification of step {step}" if step else "a lineage event" for step in list(steps)[:_EVENTS_MAX]]
    missed = (RunEvent("workflow.not_delivered", f"run {run.id} could not deliver {each}", True) for each in names)
    return (*missed, *found[-_EVENTS_MAX:])


def undelivered_step(record: HistoryRecord) -> str:
    """Takes a HOOK_FAILED record. Empty for a lineage event."""
    return str(json_values.decode(record.detail)["error"]["step"])
