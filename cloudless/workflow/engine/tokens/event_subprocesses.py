"""Event subprocesses: scopes that an event starts while the scope around them is open.

For a timer, message or signal, that outer scope's token has a watch token of the start event. Errors and escalations
look for their start event when they are thrown.
"""

from __future__ import annotations

from collections.abc import Sequence

from cloudless.workflow.engine.model.graph import ANY_CODE, Node
from cloudless.workflow.engine.model.run import INPUT, OUTPUT, Role, Stage, Status, Token
from cloudless.workflow.engine.tokens.draft import RunDraft


def listening(draft: RunDraft, scope: Token) -> Sequence[Node]:
    """The start events that may fire in the scope. After an interrupting one, none may."""
    starts = draft.graph.event_starts.get(scope.node, ())
    if not starts or scope.role is Role.BODY or scope.status is not Status.OPEN:
        return ()
    interrupting = {each.scope for each in starts if each.interrupting}
    return () if any(each.node in interrupting for each in draft.children(scope.id)) else starts


def arm(draft: RunDraft, scope: Token) -> None:
    if starts := listening(draft, scope):
        armed = {each.node for each in draft.children(scope.id)}
        for start in starts:
            if start.wait is not None and start.id not in armed:
                draft.spawn(start.id, scope.id, role=Role.WATCH, stage=Stage.ATTEMPT)


def disarm(draft: RunDraft, scope: Token) -> None:
    """The scope's last step has ended, so nothing may start in it while its run pauses."""
    for each in draft.children(scope.id):
        if draft.node(each).opens_scope:
            draft.remove(each)


def for_error(draft: RunDraft, scope: Token, code: str) -> Node | None:
    starts = listening(draft, scope)
    return next((each for wanted in (code, ANY_CODE) for each in starts if each.caught_error == wanted), None)


def pass_payload(draft: RunDraft, start: Token) -> None:
    """The subprocess's token holds the event's payload until its start event has a token."""
    if draft.node(start).opens_scope:
        draft.put(start.id, OUTPUT, draft.values(start.parent).get(INPUT))
        draft.put(start.parent, INPUT, None)
