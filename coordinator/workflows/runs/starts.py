"""Starts runs. Every cause goes through `start`."""

from dataclasses import dataclass

from cloudless.coordinator.core.state import State
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs import previous
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core.syntax import cron
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Origin, Parent, Run
from cloudless.workflow.engine.schedules import timetable
from cloudless.workflow.engine.values import json_values


@dataclass(frozen=True, slots=True)
class StartRequest:
    """Describes a run to start, with the fields of `Origin`. `input` is canonical JSON."""

    namespace: str
    workflow: str
    input: str = json_values.NULL
    actor: str = ""
    cause: str = "manual"
    key: str = ""
    date_ms: int | None = None
    correlation_key: str = ""
    parent: Parent | None = None
    traceparent: str = ""
    at: tuple[str, ...] = ()
    utc_offset_ms: int | None = None  # None: that of the workflow's schedule
    interval_ms: tuple[int, ...] = ()  # empty: the same
    logical_ms: int = 0  # 0: the same
    run_after_ms: int = 0  # selects the data interval of a run that is not scheduled; 0: its date does


def start(transaction: Transaction, request: StartRequest) -> Run:
    """Starts a run on the current version. It does not look for an earlier run with the key: see `start_once`."""
    version = version_in(transaction.state, request.namespace, request.workflow)
    require_cause(version, request.cause)
    transaction.admit(request.namespace, called=request.parent is not None)
    date_ms = transaction.now_ms if request.date_ms is None else request.date_ms
    offset_ms, (logical_ms, interval_ms) = request.utc_offset_ms, _run_dates(version, request)
    origin = Origin(
        transaction.new_run_id(),
        transaction.new_uid(),
        request.namespace,
        request.workflow,
        version.uid,
        version.generation,
        actor=request.actor,
        cause=request.cause,
        key=request.key,
        date_ms=date_ms,
        correlation_key=request.correlation_key,
        parent=request.parent,
        traceparent=request.traceparent,
        at=request.at,
        utc_offset_ms=_utc_offset_ms(version, date_ms) if offset_ms is None else offset_ms,
        interval_ms=interval_ms or _interval_ms(version, date_ms),
        logical_ms=logical_ms,
    )
    # Only the leader releases queued runs, so starts on different coordinators cannot exceed the limit together.
    queued = bool(graph_of(version).definition.max_active_runs) and request.cause != "inference"
    outputs = {} if queued else previous.outputs(transaction, version)
    return transaction.begin(version, events.Start(origin, request.input, queued, outputs, actor=request.actor))


def require_cause(version: WorkflowVersion, cause: str) -> None:
    """Raises FailedPrecondition if the workflow limits its causes to others; `inference` always passes."""
    allowed = graph_of(version).definition.allowed_causes
    if allowed and cause not in (*allowed, "inference"):
        raise FailedPrecondition(
            f"workflow {version.name} allows no runs with the cause {cause}, only {', '.join(allowed)}",
            reason="CauseNotAllowed",
            remedy="change allowed_run_types in its DAG file, or spec.allowedCauses in its manifest",
        )


def _run_dates(version: WorkflowVersion, request: StartRequest) -> timetable.RunDates:
    """Returns a new run's logical date and interval: from the timetable, or from the user if the workflow has no
    schedule."""
    schedule, stated = (
        graph_of(version).definition.schedule,
        timetable.RunDates(request.logical_ms, request.interval_ms),
    )
    if request.logical_ms or request.date_ms is None:
        return stated
    if request.cause in ("manual", "task") and schedule is None:
        return timetable.RunDates(request.date_ms, ())
    if schedule is None or not schedule.timetable:
        return stated
    if request.cause in ("schedule", "backfill"):
        return timetable.run_dates(schedule, request.date_ms)
    interval_ms = timetable.manual_interval(schedule, request.run_after_ms or request.date_ms)
    return timetable.RunDates(request.date_ms, interval_ms)


def _utc_offset_ms(version: WorkflowVersion, date_ms: int) -> int:
    """Returns the UTC offset of the schedule's time zone at that date."""
    schedule = graph_of(version).definition.schedule
    if schedule is None:
        return 0
    return cron.utc_offset_ms(schedule.time_zone, date_ms)


def _interval_ms(version: WorkflowVersion, date_ms: int) -> tuple[int, ...]:
    """Returns the data interval of a schedule without a timetable."""
    schedule = graph_of(version).definition.schedule
    if schedule is None or schedule.timetable:
        return ()
    return timetable.interval(schedule, date_ms)


def version_in(state: State, namespace: str, workflow: str) -> WorkflowVersion:
    """Returns the workflow's current version, and raises NotFound if it has none."""
    version = current_version(state, namespace, workflow)
    if version is None:
        raise NotFound(
            f"workflow {namespace}/{workflow[:100]} does not exist",
            reason="WorkflowNotFound",
            remedy=f"list them with: cloudlessctl get workflows -n {namespace}",
        )
    return version


def run_with_key(view: View, request: StartRequest) -> int:
    """Returns the id of the kept run that has the request's key, or 0. It is the lookup for `start_once`."""
    rows = view.query(
        "SELECT id FROM workflow_runs WHERE namespace = ? AND workflow = ? AND start_key = ? LIMIT 1",
        (request.namespace, request.workflow, request.key),
    )
    return int(rows[0][0]) if rows else 0


def start_once(transaction: Transaction, request: StartRequest, found: int) -> tuple[int, Run | None]:
    """Starts a run unless `found` is one with the request's key. Returns its id, and the run if this call started
    it."""
    if found:
        return found, None
    transaction.guard(f"key/{request.namespace}/{request.workflow}/{request.key}")
    run = start(transaction, request)
    return run.id, run
