"""Starts runs for timer start events. A timer counts from the version that brought it, and later versions keep its
position. Firings that were missed without a leader become one; those of a pause are dropped."""

from typing import Final

from cloudless.coordinator.core.fabric_time import FAR_MS, ClockStability
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import schedules
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.declarations import constant, declared, entry_of
from cloudless.coordinator.workflows.triggers.records import TIMERS, Records, TimerState, TimerStates
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.workflow.engine.model.graph import StartEvent
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.expressions.context import ExpressionError

INTERVAL_MIN_MS: Final = 1000  # between two runs of one timer


def decide(transaction: Transaction, subject: Subject, clock_stability: ClockStability) -> int | None:
    """Fires a workflow's due timers and sets them again. Returns when to look again, or None."""
    current, now_ms = current_version(transaction.state, subject.namespace, subject.name), transaction.now_ms
    if current is None:
        return None
    records, pause = Records(transaction, current), schedules.state_of(transaction, current)
    before = (records.get(TimerStates, TIMERS) or TimerStates()).timers
    after: dict[str, TimerState] = {}
    for key, event in {_key(event): event for event in declared(current).timers}.items():
        state = before.get(key) or _armed(transaction, current, event, current.created_at_ms, 0)
        if schedules.clock_was_wrong(state.since_ms, now_ms, clock_stability):
            state = _armed(transaction, current, event, now_ms, state.fired)
        if state.due_ms is not None and state.due_ms <= now_ms and not pause.paused_by and not transaction.full:
            if state.due_ms >= pause.resumed_ms:
                _start(transaction, current, event, state.due_ms)
            fired = state.fired + 1
            state = _armed(transaction, current, event, state.due_ms, fired)  # from the due time, so it does not drift
            if state.due_ms is not None and state.due_ms <= now_ms:
                state = _armed(transaction, current, event, now_ms, fired)
        after[key] = state
    if after != before:
        records.put(TIMERS, "", TimerStates(after) if after else None)
    if any(state.since_ms > now_ms + FAR_MS for state in after.values()):
        return now_ms + schedules.RECHECK_MS
    return None if pause.paused_by else next_ms(TimerStates(after))


def next_ms(states: TimerStates) -> int | None:
    return min((state.due_ms for state in states.timers.values() if state.due_ms is not None), default=None)


def _key(event: StartEvent) -> str:
    """Returns the key that identifies a timer start event across versions."""
    return f"{event.at} {event.wait.timer} {event.wait.time.text if event.wait.time else ''}"


def _armed(
    transaction: Transaction, current: WorkflowVersion, event: StartEvent, since_ms: int, fired: int
) -> TimerState:
    """Returns a timer's state with its next due time after `since_ms`."""
    assert event.wait.timer is not None
    try:
        due_ms = timers.due_ms(event.wait.timer, constant(event.wait.time, since_ms), since_ms=since_ms, fired=fired)
    except ExpressionError as error:
        transaction.emit(current, "workflow.run_skipped", f"timer {event.at} cannot be set: {error}", warning=True)
        due_ms = None
    if due_ms is not None and fired:
        due_ms = max(due_ms, since_ms + INTERVAL_MIN_MS)
    return TimerState(since_ms, due_ms, fired)


def _start(transaction: Transaction, current: WorkflowVersion, event: StartEvent, due_ms: int) -> None:
    """Starts the timer's run, or emits a warning event if the start is refused."""
    request = starts.StartRequest(
        current.namespace, current.name, actor=schedules.ACTOR, cause="timer", date_ms=due_ms, at=entry_of(event)
    )
    try:
        starts.start(transaction, request)
    except (InvalidArgument, FailedPrecondition) as error:
        transaction.emit(current, "workflow.run_skipped", f"no run for timer {event.at}: {error.reason}", warning=True)
