"""Implements the state machine. The replicated state changes only through `apply`.

`apply` is total and deterministic. It reads only the state and the entry: no clock, randomness or hash table order.
Members that apply the same entries hold identical states. The text of a refusal is part of that state, so it cannot
change after a release.
"""

from typing import Final

from cloudless.coordinator.access.core.quotas.writes import check_quotas
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas, versions
from cloudless.coordinator.core.disk_table import RowChange
from cloudless.coordinator.core.outcome import ApplyResult, Change, RememberedResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.fsm.apply.audit import record_write
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.core.model import Event
from cloudless.core.quick import quick_frozen
from cloudless.errors import CloudlessError, FailedPrecondition

_MESSAGE_MAX: Final = 2048  # characters
_REMEDY_MAX: Final = 512


@quick_frozen
class Applied:
    """Holds one entry's effects: its `events`, `changes` (one per object), `traceparent`, and on-disk `rows`."""

    state: State
    result: ApplyResult
    changes: tuple[Change, ...] = ()
    events: tuple[Event, ...] = ()
    traceparent: str = ""
    rows: tuple[RowChange, ...] = ()


def apply(
    state: State, data: bytes, *, index: int, term: int, strict: bool = False, known: int = schemas.SCHEMA
) -> Applied:
    """Applies the entry `data` at `index` of the log.

    - An entry that is unreadable, or of a schema above `known`, is refused with code `invalid_argument` (reason
      BadEntry) and changes nothing.
    - A refused command changes only the deduplication cache and the audit log.
    - A repeated request id gets the first result and has no second effect. If that result may have been evicted, the
      entry is refused (reason AnswerForgotten).
    - A bug in an apply function is refused with code `internal`. With `strict` it is raised instead, for tests.

    Otherwise raises only MemoryError: a member that cannot hold the state must stop rather than diverge from its peers.
    """
    try:
        entry = log_entry.decode(data, known=known)
    except ValueError as error:
        return Applied(state, ApplyResult(code="invalid_argument", message=str(error), reason="BadEntry"))
    if entry.request_id:
        remembered = state.results.get(entry.request_id)
        if remembered is not None:
            return Applied(state, remembered.result)
    t = Transition(state, index=index, now_ms=entry.issued_at_ms, actor=entry.actor, request_id=entry.request_id)
    try:
        if 0 < entry.since_index < state.answers_since:
            raise _forgotten()
        result = COMMANDS[type(entry.command)].apply(t, entry.command)
        check_quotas(state, t, entry.command)
    except CloudlessError as refusal:
        t, result = _refused(state, t, refusal)
    except MemoryError:
        raise
    except Exception as bug:
        if strict:
            raise
        t, result = _refused(state, t, bug)
    if entry.audit is not None:
        record_write(t, entry.audit, result)
    # Plans are fenced to their term and never retried, so caching their results would only evict others. Members of
    # schema 11 still cache them.
    remembered = None
    forgotten = type(entry.command) is c.ApplyPlan and versions.forget_plans(state)
    if entry.request_id and COMMANDS[type(entry.command)].remembered and not forgotten:
        remembered = RememberedResult(entry.request_id, index, result)
    after = t.state.with_outcome(t.events, remembered, index if t.rows else 0)
    return Applied(after, result, t.changes, tuple(t.events), entry.traceparent, tuple(t.rows))


def _forgotten() -> FailedPrecondition:
    """Returns the error for a retried request whose stored answer has expired."""
    return FailedPrecondition(
        "this request was sent before, and its answer would be forgotten by now: whether it was done is not known",
        reason="AnswerForgotten",
        remedy="look whether it was done; if not, do it again as a new request, with another request id",
    )


def _refused(state: State, t: Transition, error: Exception) -> tuple[Transition, ApplyResult]:
    """Returns an empty transition, and the result for a refused command."""
    untouched = Transition(state, index=t.index, now_ms=t.now_ms, actor=t.actor, request_id=t.request_id)
    if isinstance(error, CloudlessError):
        # Tens of thousands of results are cached, so truncate errors that quote long input.
        return untouched, ApplyResult(
            code=error.code,
            message=error.message[:_MESSAGE_MAX],
            reason=error.reason,
            remedy=error.remedy[:_REMEDY_MAX],
        )
    # Use only the type: the message may differ between members (a memory address, an iteration order).
    return untouched, ApplyResult(code="internal", message=f"bug in apply: {type(error).__name__}", reason="Internal")
