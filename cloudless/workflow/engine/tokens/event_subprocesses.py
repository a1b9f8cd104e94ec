"""Implements event subprocesses: scopes that an event starts while the scope around them is open.

For a timer, message or signal, that outer scope's token has a watch token of the start event. Errors and escalations
look for their start event when they are thrown.
"""

from __future__ import annotations

from collections.abc import Sequence

from cloudless.workflow.engine.model.graph import ANY_CODE, Node
from cloudless.workflow.engine.model.run import INPUT, OUTPUT, Role, Stage, Status, Token
from cloudless.workflow.engine.tokens.draft import RunDraft


def listening(draft: RunDraft, scope: Token) -> Sequence[Node]:
    """Returns the start events that may fire in the scope. After an interrupting one, none may."""
    starts = draft.graph.event_starts.get(scope.node, ())
    if not starts or scope.role is Role.BODY or scope.status is not Status.OPEN:
        return ()
    interrupting = {start.scope for start in starts if start.interrupting}
    return () if any(child.node in interrupting for child in draft.children(scope.id)) else starts


def arm(draft: RunDraft, scope: Token) -> None:
    """Spawns a watch token for each of the scope's timer, message and signal start events that lacks one."""
    if starts := listening(draft, scope):
        armed = {child.node for child in draft.children(scope.id)}
        for start in starts:
            if start.wait is not None and start.id not in armed:
                draft.spawn(start.id, scope.id, role=Role.WATCH, stage=Stage.ATTEMPT)


def disarm(draft: RunDraft, scope: Token) -> None:
    """Removes a scope's watch tokens after its last step, so that nothing starts in it while its run pauses."""
    for child in draft.children(scope.id):
        if draft.node(child).opens_scope:
            draft.remove(child)


def for_error(draft: RunDraft, scope: Token, code: str) -> Node | None:
    """Returns the start event in the scope that catches this error code, or else any code, or None."""
    starts = listening(draft, scope)
    return next((start for wanted in (code, ANY_CODE) for start in starts if start.caught_error == wanted), None)


def pass_payload(draft: RunDraft, start: Token) -> None:
    """Moves the event's payload from the subprocess's token to the token of its start event."""
    if draft.node(start).opens_scope:
        draft.put(start.id, OUTPUT, draft.values(start.parent).get(INPUT))
        draft.put(start.parent, INPUT, None)
