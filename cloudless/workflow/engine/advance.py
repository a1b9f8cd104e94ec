"""Defines `advance`, the one function that changes a run."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from typing import Any, Final

from cloudless.errors import FailedPrecondition, NotFound
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph, Join
from cloudless.workflow.engine.model.run import Failure, Header, Role, Run, Stage, Status, Token
from cloudless.workflow.engine.tokens import escalations, moves, outcomes
from cloudless.workflow.engine.tokens.draft import Advanced, RunDraft
from cloudless.workflow.engine.transitions import handlers, interventions, migration


def _several(draft: RunDraft, several: events.Several) -> None:
    """Applies each of several events to the draft in order, and skips those that are refused."""
    for event in several.events:
        with contextlib.suppress(NotFound, FailedPrecondition):  # a handler raises before it changes the draft
            _HANDLERS[type(event)](draft, event)


_HANDLERS: Final[Mapping[type[events.Event], Callable[[RunDraft, Any], None]]] = {
    events.Start: handlers.start,
    events.Release: handlers.release,
    events.Tick: handlers.tick,
    events.Grant: handlers.grant,
    events.Lease: handlers.lease,
    events.Begin: handlers.begin,
    events.Suspend: handlers.suspend,
    events.Renew: handlers.renew,
    events.Complete: handlers.complete,
    events.Fail: handlers.fail,
    events.Lose: handlers.lose,
    events.Note: handlers.note,
    events.Several: _several,
    events.SetRetries: handlers.set_retries,
    events.Assign: handlers.assign,
    events.Deliver: handlers.deliver,
    events.Escalate: escalations.from_child,
    events.EffectDone: handlers.effect_done,
    events.Cancel: interventions.cancel,
    events.Resolve: interventions.resolve,
    events.SetVariables: interventions.set_variables,
    events.Move: interventions.move,
    events.Migrate: migration.migrate,
    events.Rerun: interventions.rerun,
}


def advance(
    graph: Graph,
    run: Run | None,
    event: events.Event,
    now_ms: int,
    *,
    room_bytes: int = limits.LIVE_BYTES_MAX,
    crowded: bool = False,
) -> Advanced:
    """Returns the run after an event, with its changed parts and new history. `run` is None for `Start`. `room_bytes`
    is how much the live runs of its namespace may still grow. `crowded`: little of that capacity is left.

    It is pure, and its work is bounded: a run that could go on is left `paused`, and the next `Tick` continues it.
    Raises a CloudlessError if the event is refused.
    """
    if isinstance(event, events.Start):
        run = Run(Header(event.origin), {}, {}, {})
    assert run is not None
    # Any coordinator advances a run. One whose clock is behind would set timers and leases that end early.
    if now_ms < run.header.changed_ms <= now_ms + limits.SKEW_MS_MAX:
        now_ms = run.header.changed_ms
    draft = RunDraft(graph, run, now_ms, event.actor, room_bytes)
    _HANDLERS[type(event)](draft, event)
    # Only `Tick` continues a paused run, so that a stream of other events neither shortens nor prolongs a pause.
    if run.header.paused and not isinstance(event, events.Tick) and draft.tokens:
        return draft.finish(paused=True, earliest_ms=run.header.wake_ms)
    paused = _drain(draft, crowded)
    throttled = paused or (isinstance(event, events.Tick) and draft.changed)
    return draft.finish(paused=paused, earliest_ms=now_ms + limits.PAUSE_MS if throttled else 0)


def _drain(draft: RunDraft, crowded: bool) -> bool:
    """Moves ready tokens. Returns whether the run had to pause."""
    count, under_way = 0, _large_fan_outs(draft) if crowded else set()
    while draft.ready or _pass_joins(draft):
        token = draft.tokens.get(draft.ready.popleft())
        if token is None or token.status is not Status.READY:
            continue
        if token.parent in under_way and token.stage is Stage.ENTER:
            continue  # it stays ready, and the end of the item that is under way brings another call
        if count >= limits.MOVES_PER_ADVANCE or draft.written_bytes > limits.BYTES_PER_ADVANCE:
            return True
        if count and draft.spent:
            return True
        count += 1
        moves.move(draft, token.id)
    return False


def _large_fan_outs(draft: RunDraft) -> set[int]:
    """Returns the fan-outs of a large run that have a queued or running task. Their other items wait for it instead of
    raising a capacity incident."""
    if draft.header.value_bytes <= limits.BYTES_PER_ADVANCE:
        return set()
    busy = (token for token in draft.tokens.values() if token.status in (Status.QUEUED, Status.RUNNING))
    return {token.parent for token in busy if token.role is Role.ITEM}


def _pass_joins(draft: RunDraft) -> bool:
    """With no token ready, passes one join that waits for tokens which can no longer come. If there is none, raises an
    incident in each scope whose tokens all wait at joins."""
    waiting: dict[tuple[int, str], Token] = {}
    for token in draft.tokens.values():
        if token.stage is Stage.JOIN:
            waiting.setdefault((token.parent, token.node), token)
    if any(draft.node(token).join is Join.ACTIVE and moves.pass_join(draft, token) for token in waiting.values()):
        return True
    for scope in dict.fromkeys(parent for parent, _ in waiting):
        tokens = draft.steps_in(scope)
        if all(token.status is Status.JOINING for token in tokens):
            failure = Failure("JoinNeverCompletes", "no token is left that could reach this join; move or cancel it")
            outcomes.raise_incident(draft, tokens[0], failure)
    return False
