"""Runs backfills: a cursor walks over past due times, and the transaction that starts a run also moves it."""

import dataclasses
import itertools
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.core.state import State
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version, successor
from cloudless.coordinator.workflows.runs import starts, tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import dag_schedules, dates, records, schedules
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.records import (
    BACKFILL,
    BACKFILLS,
    Backfill,
    BackfillState,
    Records,
    Reprocess,
)
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.resources.workflow.airflow import identity
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.model.run import Phase
from cloudless.workflow.engine.schedules import timetable

DATES_MAX: Final = 10_000
ACTIVE_RUNS_MAX: Final = 100
INPUT_BYTES_MAX: Final = 16 * 2**10  # the record is written again for each run
RUNNING_MAX: Final = 10  # of one workflow
FINISHED_KEPT: Final = 20
_DATES_PER_TURN: Final = 100


def plan(current: WorkflowVersion, start: str, end: str, *, now_ms: int) -> tuple[Backfill, list[int]]:
    """Returns a backfill without id and options, and its due times. It can take a second."""
    schedule = schedules.schedule_of(current)
    if schedule is None:
        raise FailedPrecondition(
            f"workflow {current.name} has no schedule, so it has no due times",
            reason="NoSchedule",
            remedy="add spec.schedule; with `suspend: true` it starts no runs automatically",
        )
    starts.require_cause(current, "backfill")
    if dag_schedules.lacks_timetable(current):
        raise FailedPrecondition(
            f"release 0.2 has stored the DAG of workflow {current.name}, so a backfill could load the wrong days",
            reason="TimetableUnknown",
            remedy="apply its file again with cloudlessctl 0.3 or newer, and repeat the backfill",
        )
    zone = timetable.zone_of_days(schedule)
    from_ms, to_ms = timetable.instant(start, zone), timetable.instant(end, zone, last=True)
    if from_ms > to_ms:
        raise InvalidArgument("the range ends before it starts", reason="InvalidRange")
    if schedule.timetable:
        to_ms, times = min(to_ms, now_ms), _of_logical_dates(schedule, from_ms, to_ms, now_ms)
    else:
        to_ms = min(to_ms, now_ms, schedule.end_ms or now_ms)
        times = timetable.due_times(schedule, after_ms=from_ms - 1, until_ms=to_ms)
    due = list(itertools.islice(times, DATES_MAX + 1))
    if not due:
        raise InvalidArgument("the schedule has no past due time in this range", reason="InvalidRange")
    if len(due) > DATES_MAX:
        cause = f"the range has more than {DATES_MAX:,} due times"
        raise InvalidArgument(cause, reason="InvalidRange", remedy="split it into several backfills")
    planned = Backfill(0, schedule.cron, schedule.time_zone, from_ms, to_ms, due[0], len(due))
    if schedule.timetable:
        planned = replace(
            planned, timetable=schedule.timetable, window_ms=schedule.window_ms, first_ms=due[0], last_ms=due[-1]
        )
    return replace(planned, every_ms=schedule.every_ms), due


def _of_logical_dates(schedule: Schedule, from_ms: int, to_ms: int, now_ms: int) -> Iterator[int]:
    """Yields the due times whose logical dates are in the range. As in Airflow, the bounds of the schedule do not
    apply, and the range is one of due times if it has a window."""
    schedule = replace(schedule, window_ms=0)
    if (first_ms := timetable.first_due_from(schedule, from_ms)) is not None:
        beyond_ms = timetable.first_due_from(schedule, min(to_ms, now_ms) + 1) or now_ms + 1
        unbounded = replace(schedule, start_ms=first_ms, end_ms=0)
        yield from timetable.due_times(unbounded, after_ms=first_ms - 1, until_ms=min(beyond_ms - 1, now_ms))


def schedule_of(backfill: Backfill, current: WorkflowVersion) -> Schedule:
    """Returns the schedule stored in the backfill, taking a list of times from the current version."""
    if not (backfill.cron or backfill.every_ms):  # a list is too long to keep in the record
        stated = schedules.schedule_of(current) or Schedule("")
        return Schedule("", times_ms=stated.times_ms, timetable=backfill.timetable, intervals_ms=stated.intervals_ms)
    schedule = Schedule(backfill.cron, backfill.time_zone, every_ms=backfill.every_ms, start_ms=backfill.next_ms)
    return replace(schedule, timetable=backfill.timetable, window_ms=backfill.window_ms)


def doubt_about(backfill: Backfill, current: WorkflowVersion) -> str:
    """Returns a warning if release 0.2 may have shifted a DAG backfill's range, or "". That release took the range as
    one of due times, which are the ends of data intervals."""
    schedule = schedules.schedule_of(current)
    if backfill.timetable or schedule is None or not identity.stated(graph_of(current).root, "dag"):
        return ""
    if not schedule.timetable:
        return "release 0.2 may have shifted its range; apply the DAG's file again to find out"
    if schedule.timetable == timetable.DATA_INTERVAL or schedule.intervals_ms:
        return "release 0.2 ran the interval before its range, and left out the last one; repeat it to run that"
    return ""


def _remaining(backfill: Backfill, current: WorkflowVersion) -> Iterator[int]:
    """Yields the due times from the backfill's cursor on."""
    schedule, last_ms = schedule_of(backfill, current), backfill.last_ms or backfill.to_ms
    if backfill.next_ms:
        yield backfill.next_ms
    if backfill.next_ms and (schedule.cron or schedule.every_ms or schedule.times_ms):
        yield from timetable.due_times(schedule, after_ms=backfill.next_ms, until_ms=last_ms)


def gets_run(reprocess: Reprocess, phases: set[Phase]) -> bool:
    """Returns whether a due time whose runs have these phases gets a new run. One with an unfinished run never does."""
    if reprocess is Reprocess.NONE or not all(phase.finished for phase in phases):
        return not phases
    return reprocess is Reprocess.ALL or Phase.SUCCEEDED not in phases


def listed(state: State, catalog: Catalog, current: WorkflowVersion) -> list[Backfill]:
    found = (records.data_of(state, current, BACKFILL, item) for item in catalog.items(current, BACKFILL))
    return sorted((records.decode(data, Backfill) for data in found if data), key=lambda backfill: backfill.id)


def create(transaction: Transaction, catalog: Catalog, planned_on: WorkflowVersion, backfill: Backfill) -> Backfill:
    """Stores a new backfill and returns it. A repeated request gets the backfill that it has created."""
    current = starts.version_in(transaction.state, planned_on.namespace, planned_on.name)
    store = Records(transaction, current)
    last_id = int(store.text(BACKFILLS) or 0)
    indexed = [int(item) for item in catalog.items(current, BACKFILL)]
    ids = sorted({*indexed, *range(max(indexed, default=0) + 1, last_id + 1)})  # the latter are in this entry
    others = [each for number in ids if (each := store.get(Backfill, BACKFILL, str(number))) is not None]
    if repeated := [other for other in others if backfill.request and other.request == backfill.request]:
        return repeated[0]
    finished = [other for other in others if not _has_work(other)]
    if len(others) - len(finished) >= RUNNING_MAX:
        cause = f"workflow {current.name} has {RUNNING_MAX} running backfills"
        raise ResourceExhausted(cause, reason="TooManyBackfills", remedy="wait for one, or cancel one")
    for old in finished[:-FINISHED_KEPT]:
        store.put(BACKFILL, str(old.id), None)
    backfill = replace(backfill, id=last_id + 1, created_ms=transaction.now_ms)
    store.put(BACKFILLS, "", backfill.id)
    store.put(BACKFILL, str(backfill.id), backfill)
    return backfill


def cancel(transaction: Transaction, current: WorkflowVersion, number: int) -> Backfill:
    """Cancels a running backfill, but not its runs, and returns it; raises if missing or finished."""
    backfill = Records(transaction, current).get(Backfill, BACKFILL, str(number))
    if backfill is None:
        raise NotFound(
            f"workflow {current.name} has no backfill {number}",
            reason="BackfillNotFound",
            remedy=f"list them with: cloudlessctl workflow backfill {current.name} --list",
        )
    if backfill.state is BackfillState.RUNNING:
        backfill = replace(backfill, state=BackfillState.CANCELLED, next_ms=0)
        Records(transaction, current).put(BACKFILL, str(number), backfill)
    elif backfill.state is not BackfillState.CANCELLED:
        raise FailedPrecondition(f"backfill {number} has ended: {backfill.state}", reason="BackfillFinished")
    return backfill


def _has_work(backfill: Backfill) -> bool:
    return backfill.state is BackfillState.RUNNING or bool(backfill.active)


async def work(engine: RunEngine, catalog: Catalog, subject: Subject) -> None:
    """Advances each of a workflow's backfills that can go on. A change of a backfill's record, and the end of a run,
    put it on the agenda again."""
    await engine.index.settle()
    state = engine.store.snapshot.state
    if (current := current_version(state, subject.namespace, subject.name)) is None:
        return
    for backfill in filter(_has_work, listed(state, catalog, current)):
        ended = any(not catalog.workflow_of(current.namespace, run_id) for run_id in backfill.active)
        room = backfill.next_ms and len(backfill.active) < backfill.max_active_runs
        if ended or room or backfill.state is BackfillState.CANCELLED:
            await _take_turn(engine, current, backfill)


async def _take_turn(engine: RunEngine, current: WorkflowVersion, backfill: Backfill) -> None:
    """Looks up the backfill's next dates and active runs, and advances it in a transaction."""
    coming = list(itertools.islice(_remaining(backfill, current), _DATES_PER_TURN))

    def look_up(view: View) -> tuple[dates.Dates, dict[int, Phase]]:
        """Returns the existing runs of the coming dates, and the phases of the backfill's active runs."""
        rows = {run_id: view.get(tables.RUNS, (run_id,)) for run_id in backfill.active}
        # A run whose retention has ended already counts as good.
        phases = {run_id: Phase(StoredRun(*row).phase) if row else Phase.SUCCEEDED for run_id, row in rows.items()}
        return dates.look_up(
            view, current, dates.logical_dates(schedule_of(backfill, current), coming), manual=True
        ), phases

    await engine.transact_on(
        look_up,
        lambda transaction, found: _advance(transaction, current, backfill.id, *found),
        namespace=current.namespace,
    )


def _advance(
    transaction: Transaction, known: WorkflowVersion, number: int, found: dates.Dates, phases: Mapping[int, Phase]
) -> None:
    """Counts a backfill's ended runs, starts or cancels others, and stores its new state."""
    current = successor(transaction.state, known)
    if current is None or (before := Records(transaction, current).get(Backfill, BACKFILL, str(number))) is None:
        return
    ended = {run_id: phases[run_id] for run_id in before.active if phases.get(run_id, Phase.RUNNING).finished}
    backfill = replace(
        before,
        active=tuple(run_id for run_id in before.active if run_id not in ended),
        failed=before.failed + sum(phase is not Phase.SUCCEEDED for phase in ended.values()),
    )
    if backfill.state is BackfillState.CANCELLED:
        for run_id in backfill.active:
            run = None if transaction.full else transaction.run(current.namespace, run_id)
            if run is not None and not run.header.phase.finished:
                transaction.send(current.namespace, run_id, events.Cancel("its backfill was cancelled"))
    if backfill.next_ms in found and len(backfill.active) < backfill.max_active_runs:
        dates.guard(transaction, current)
        backfill = _start_runs(transaction, current, backfill, found)
    if backfill.state is BackfillState.RUNNING and not backfill.next_ms and not backfill.active:
        backfill = replace(backfill, state=BackfillState.COMPLETED)
    if backfill.state is not before.state:
        counts = f"{backfill.started} runs, {backfill.failed} failed, {backfill.skipped} due times skipped"
        text = f"backfill {number} {backfill.state.lower()}: {counts}"
        text += f"; {doubt}" if (doubt := doubt_about(backfill, current)) else ""
        warning = bool(backfill.failed or backfill.message or doubt)
        transaction.emit(current, "workflow.backfill_ended", text, warning=warning)
    if backfill != before:
        Records(transaction, current).put(BACKFILL, str(number), backfill)


def _start_runs(transaction: Transaction, current: WorkflowVersion, backfill: Backfill, found: dates.Dates) -> Backfill:
    """Starts runs for the next due times as far as the limits allow, and returns the updated backfill."""
    schedule = schedule_of(backfill, current)
    for date_ms in _remaining(backfill, current):
        if date_ms not in found or len(backfill.active) >= backfill.max_active_runs or transaction.full:
            return replace(backfill, next_ms=date_ms)
        if not gets_run(backfill.reprocess, found[date_ms]):
            backfill = replace(backfill, skipped=backfill.skipped + 1)
            continue
        key = dates.start_key("backfill", date_ms) + (f"__{backfill.id}" if found[date_ms] else "")
        request = starts.StartRequest(
            current.namespace, current.name, backfill.input, backfill.actor, "backfill", key, date_ms
        )
        if schedule.timetable:
            request = dataclasses.replace(request, **timetable.run_dates(schedule, date_ms)._asdict())
        try:
            run = starts.start(transaction, request)
        except (InvalidArgument, FailedPrecondition) as error:
            return replace(backfill, state=BackfillState.FAILED, next_ms=0, message=error.message)
        backfill = replace(backfill, started=backfill.started + 1, active=(*backfill.active, run.id))
    return replace(backfill, next_ms=0)
