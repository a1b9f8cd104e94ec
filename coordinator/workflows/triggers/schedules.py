"""Starts a workflow's runs at the due times of its schedule, by the rules of crons (`workloads.core.reconcile.cron`).

One transaction moves the schedule's cursor and notes the due times that get a run. Another starts a run and removes
its note. Both check the record's revision, so a due time gets one run, whoever leads. For a DAG,
`dag_schedules` chooses the due times.
"""

import itertools
import zlib
from collections.abc import Collection, Sequence
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.core.fabric_time import FAR_MS, ClockStability
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import dag_schedules, dates
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.declarations import scheduled_input
from cloudless.coordinator.workflows.triggers.records import SCHEDULE, Records, ScheduleState, data_of, decode
from cloudless.coordinator.workloads.core.reconcile import cron as rules
from cloudless.coordinator.workloads.core.records.runs import UNFINISHED_MAX
from cloudless.core.spec import ConcurrencyPolicy, MissedRuns
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.schedules import timetable

ACTOR: Final = "system/schedule"
RECHECK_MS: Final = 60_000  # while a stored time is so far ahead that a clock must be wrong


def schedule_of(version: WorkflowVersion) -> Schedule | None:
    return graph_of(version).definition.schedule


def state_of(transaction: Transaction, current: WorkflowVersion) -> ScheduleState:
    """Returns the schedule's state as the transaction sees it, or a new state if none is stored."""
    return Records(transaction, current).get(ScheduleState, SCHEDULE) or ScheduleState()


def stored_state(state: State, current: WorkflowVersion) -> ScheduleState:
    """Returns the schedule's committed state, or a new state if none is stored."""
    data = data_of(state, current, SCHEDULE)
    return decode(data, ScheduleState) if data else ScheduleState()


def for_version(state: ScheduleState, current: WorkflowVersion) -> ScheduleState:
    """Returns the schedule's state adapted to the current version. A new or changed schedule counts from the version
    that brought it; a new one that catches up, from its start."""
    schedule = schedule_of(current)
    timing = "" if schedule is None or schedule.suspend else _timing(schedule)
    if timing == timetable.ONCE and timing != state.timing:  # it has not had this timetable since its creation
        timing = ""
    if timing == state.timing:
        return state
    if timing and dag_schedules.keeps_cursor(current):
        return replace(state, timing=timing, until_ms=min(state.until_ms, state.last_due_ms))
    until_ms = max(state.until_ms, current.created_at_ms)
    if schedule is not None and dag_schedules.catches_up(schedule) and not state.last_due_ms:
        until_ms = state.resumed_ms
    return replace(state, timing=timing, until_ms=until_ms, waiting=state.waiting if timing else ())


def _timing(schedule: Schedule) -> str:
    """Returns a text that changes whenever the schedule's due times do."""
    if schedule.timetable == timetable.ONCE:
        return timetable.ONCE
    if schedule.times_ms:  # a new list must not make up for its past times
        return f"times {zlib.crc32(repr(schedule.times_ms).encode())} {schedule.start_ms}"
    more = (schedule.every_ms, schedule.start_ms)
    return " ".join(map(str, (schedule.cron, schedule.time_zone, *(more if any(more) else ()))))


def next_due(schedule: Schedule, state: ScheduleState, now_ms: int) -> int | None:
    if schedule.timetable:
        return dag_schedules.next_due(schedule, state, now_ms)
    return timetable.next_due(schedule, state.until_ms)


def set_paused(transaction: Transaction, current: WorkflowVersion, actor: str, *, paused: bool) -> bool:
    """Pauses or resumes a workflow, and returns whether that is a change. As in a suspended cron, the due times of a
    pause get no run, unless the workflow is a DAG."""
    state, now_ms = state_of(transaction, current), transaction.now_ms
    if bool(state.paused_by) == paused:
        return False
    if paused:
        state = replace(state, paused_by=actor)
    else:
        until_ms = state.until_ms if dag_schedules.keeps_cursor(current) else max(state.until_ms, now_ms)
        state = replace(state, paused_by="", resumed_ms=now_ms, until_ms=until_ms)
    Records(transaction, current).put(SCHEDULE, "", state)
    transaction.emit(current, *(("workflow.paused", "paused") if paused else ("workflow.resumed", "resumed")))
    return True


def clock_was_wrong(stored_ms: int, now_ms: int, clock_stability: ClockStability) -> bool:
    """Returns whether a stored time lies far ahead of a clock that has run long enough to be trusted."""
    return stored_ms > now_ms + FAR_MS and 0 < clock_stability.since_ms <= now_ms - rules.SURE_MS


async def work(engine: RunEngine, catalog: Catalog, subject: Subject) -> int | None:
    """Moves a schedule's cursor and starts the runs that are due. Returns when to look again, or None."""
    wake_ms, current, startable = await engine.transact(
        lambda transaction: _decide(transaction, catalog, subject, engine.store.clock_stability),
        namespace=subject.namespace,
        linearizable=False,
    )
    if current is not None and startable:
        schedule = schedule_of(current) or Schedule("")
        logical = dates.logical_dates(schedule, startable)
        await engine.transact_on(
            lambda view: dates.look_up(view, current, logical, manual=bool(schedule.timetable)),
            lambda transaction, found: _start(transaction, catalog, current, found),
            namespace=subject.namespace,
        )
    return wake_ms


def _decide(
    transaction: Transaction, catalog: Catalog, subject: Subject, clock_stability: ClockStability
) -> tuple[int | None, WorkflowVersion | None, tuple[int, ...]]:
    """Moves the schedule's cursor. Returns when to look again, the current version, and the due times whose runs can
    start."""
    current, now_ms = current_version(transaction.state, subject.namespace, subject.name), transaction.now_ms
    if current is None:
        return None, None, ()
    before = state_of(transaction, current)
    state, schedule, wake_ms = for_version(before, current), schedule_of(current), None
    competing = catalog.workflow(current.namespace, current.name).competing
    if schedule is not None and state.timing and not state.paused_by:
        if clock_was_wrong(state.until_ms, now_ms, clock_stability):
            state = replace(state, until_ms=now_ms)
        state = (_with_dag_runs if schedule.timetable else _with_due)(transaction, current, schedule, state, competing)
        wake_ms = _wake_ms(schedule, state, now_ms)
        if state.waiting and schedule.concurrency == ConcurrencyPolicy.REPLACE and competing:
            _replace_runs(transaction, current, list(competing))
            if transaction.full:  # otherwise the end of the last run wakes the schedule, which exit steps can delay
                wake_ms = now_ms
    if state != before:
        Records(transaction, current).put(SCHEDULE, "", state)
    return wake_ms, current, _startable(catalog, current, state)


def _wake_ms(schedule: Schedule, state: ScheduleState, now_ms: int) -> int | None:
    """Returns when to check the schedule next, or `None` if no time would make it due."""
    if state.until_ms > now_ms + FAR_MS:
        return now_ms + RECHECK_MS
    if not schedule.timetable:
        return timetable.next_due(schedule, max(state.until_ms, now_ms))
    due_ms = dag_schedules.next_due(schedule, state, now_ms)
    return due_ms if due_ms is not None and due_ms > now_ms else None  # else it waits for the end of a run


def _with_dag_runs(
    transaction: Transaction,
    current: WorkflowVersion,
    schedule: Schedule,
    state: ScheduleState,
    competing: Collection[int],
) -> ScheduleState:
    """Returns the state with the DAG's due times that can run now marked as waiting. It queues no run, so that a pause
    takes effect at once, and a late run is for the latest interval."""
    now_ms, before = transaction.now_ms, state
    limit = graph_of(current).definition.max_active_runs or UNFINISHED_MAX
    if schedule.concurrency != ConcurrencyPolicy.ALLOW:  # under Replace, a due time ends the other runs
        limit = 1 + (len(competing) if schedule.concurrency == ConcurrencyPolicy.REPLACE else 0)
    while len(state.waiting) < min(limit - len(competing), UNFINISHED_MAX):
        if (due_ms := dag_schedules.next_due(schedule, state, now_ms)) is None or due_ms > now_ms:
            break
        state = replace(state, until_ms=due_ms, last_due_ms=due_ms, waiting=(*state.waiting, due_ms))
    if not (due := state.waiting[len(before.waiting) :]):
        return state
    if before.last_due_ms and not dag_schedules.catches_up(schedule):
        grid = replace(schedule, start_ms=before.last_due_ms) if schedule.every_ms else schedule
        after_ms = max(before.until_ms, before.resumed_ms, current.created_at_ms)
        until_ms = due[0] - (schedule.every_ms or 1)
        if missed := timetable.newest_due(grid, after_ms=after_ms, until_ms=until_ms, limit=UNFINISHED_MAX):
            state = _skip(transaction, current, state, missed[-1], "Missed", len(missed))
    _report_due(transaction, current, schedule, due[-1], starting=due)
    return state


def _with_due(
    transaction: Transaction,
    current: WorkflowVersion,
    schedule: Schedule,
    state: ScheduleState,
    competing: Collection[int],
) -> ScheduleState:
    """Returns the state with the cursor moved over the past due times, each of which is now waiting or skipped."""
    now_ms, next_ms = transaction.now_ms, timetable.next_due(schedule, state.until_ms)
    if next_ms is None or next_ms > now_ms:
        return state
    replaces = schedule.concurrency == ConcurrencyPolicy.REPLACE
    unfinished = 0 if replaces else len(competing) + len(state.waiting)
    behind = dag_schedules.catches_up(schedule) or _is_catching_up(transaction, current, schedule, state, competing)
    # Without capacity the cursor waits, so that catching up makes no new gap.
    limit = max(UNFINISHED_MAX - unfinished, 0) if behind else UNFINISHED_MAX
    if not (due := _due_times(schedule, after_ms=state.until_ms, now_ms=now_ms, limit=limit)):
        return state
    starting, skipped = rules.choose(
        timetable.as_cron(schedule), due, unfinished=unfinished, now_ms=now_ms, behind=behind
    )
    waiting = tuple(starting) if replaces and starting else (*state.waiting, *starting)
    if count := len(due) + len(state.waiting) - len(waiting):
        last_ms = max({*due, *state.waiting} - {*waiting}, default=due[-1])
        state = _skip(transaction, current, state, last_ms, skipped[-1][1] if skipped else "Missed", count)
    _report_due(transaction, current, schedule, due[-1], starting=starting)
    return replace(state, until_ms=due[-1], last_due_ms=due[-1], waiting=waiting)


def _report_due(
    transaction: Transaction, current: WorkflowVersion, schedule: Schedule, last_ms: int, *, starting: Sequence[int]
) -> None:
    """Emits a warning if the due runs must wait for admission, and one after the last of `schedule.times`."""
    if starting and (refusal := transaction.refusal(current.namespace)) is not None:
        text = f"the run for {timetable.in_words(schedule, starting[-1])} waits: {refusal.message}"
        transaction.emit(current, "workflow.run_delayed", text, warning=True)
    if (last_ms,) == schedule.times_ms[-1:]:
        text = f"no run after {timetable.in_words(schedule, last_ms)}: it is the last of schedule.times"
        transaction.emit(current, "workflow.run_skipped", f"{text}; apply the workflow with later ones", warning=True)


def _due_times(schedule: Schedule, *, after_ms: int, now_ms: int, limit: int) -> tuple[int, ...]:
    """Returns up to `limit` times that are due: the oldest if the schedule catches up, else recent ones."""
    if dag_schedules.catches_up(schedule):
        return tuple(itertools.islice(timetable.due_times(schedule, after_ms=after_ms, until_ms=now_ms), limit))
    return timetable.newest_due(schedule, after_ms=after_ms, until_ms=now_ms, limit=UNFINISHED_MAX)[:limit]


def _is_catching_up(
    transaction: Transaction, current: WorkflowVersion, schedule: Schedule, state: ScheduleState, live: Collection[int]
) -> bool:
    """Returns whether a schedule that runs all missed times serially has waiting times or late runs."""
    if (schedule.missed, schedule.concurrency) != (MissedRuns.RUN_ALL, ConcurrencyPolicy.FORBID):
        return False
    runs = (transaction.run(current.namespace, run_id) for run_id in itertools.islice(live, UNFINISHED_MAX))
    headers = (run.header for run in runs if run is not None and run.header.origin.cause == "schedule")
    return bool(state.waiting) or any(
        header.created_ms - header.origin.date_ms > rules.ON_TIME_MS for header in headers
    )


def _skip(
    transaction: Transaction, current: WorkflowVersion, state: ScheduleState, at_ms: int, reason: str, count: int = 1
) -> ScheduleState:
    """Emits a warning that due times were skipped, and returns the state with them counted."""
    earlier = f" and {count - 1} earlier due times" if count > 1 else ""
    text = f"no run for {timetable.in_words(schedule_of(current) or Schedule(''), at_ms)}{earlier}: {reason}"
    transaction.emit(current, "workflow.run_skipped", text, warning=True)
    return replace(state, skipped=state.skipped + count, skip_reason=reason)


def _replace_runs(transaction: Transaction, current: WorkflowVersion, run_ids: list[int]) -> None:
    """Cancels the unfinished runs, because the next scheduled run replaces them."""
    for run_id in sorted(run_ids):
        run = None if transaction.full else transaction.run(current.namespace, run_id)
        if run is not None and not run.header.phase.finished and run.header.ending is None:
            transaction.send(
                current.namespace, run_id, events.Cancel("the next scheduled run replaces it", actor=ACTOR)
            )


def _startable(catalog: Catalog, current: WorkflowVersion, state: ScheduleState) -> tuple[int, ...]:
    """Returns the waiting due times that may start now, given pauses and the concurrency policy."""
    schedule = schedule_of(current)
    if schedule is None or schedule.suspend or state.paused_by:
        return ()
    if schedule.concurrency == ConcurrencyPolicy.ALLOW:
        return state.waiting
    return () if catalog.workflow(current.namespace, current.name).competing else state.waiting[:1]


def _start(transaction: Transaction, catalog: Catalog, current: WorkflowVersion, found: dates.Dates) -> None:
    """Starts the runs of the waiting due times that have none yet, and removes these times from the state."""
    latest = current_version(transaction.state, current.namespace, current.name)
    if latest is None or latest.uid != current.uid:
        return  # the change has put the schedule on the agenda again
    state = state_of(transaction, current)
    startable = [date_ms for date_ms in _startable(catalog, current, state) if date_ms in found]
    if not startable:
        return
    dates.guard(transaction, current)
    for date_ms in startable:
        if transaction.full:
            break
        state = replace(state, waiting=tuple(due_ms for due_ms in state.waiting if due_ms != date_ms))
        if found[date_ms]:  # from a backfill, or from before a clock was set back
            continue
        key = dates.start_key("scheduled", date_ms)
        request = starts.StartRequest(
            current.namespace,
            current.name,
            transaction.compute(scheduled_input, current),
            ACTOR,
            "schedule",
            key,
            date_ms,
        )
        try:
            starts.start(transaction, request)
        except (InvalidArgument, FailedPrecondition) as error:
            state = _skip(transaction, current, state, date_ms, error.reason)
    Records(transaction, current).put(SCHEDULE, "", state)
