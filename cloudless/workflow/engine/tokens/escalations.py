"""Handles escalations. The nearest catch event takes one, also in a calling run. An uncaught one has no effect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import pairwise

from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import ANY_CODE, Graph, Node
from cloudless.workflow.engine.model.run import Failure, NotifyParent, Phase, Role, Stage, StepState, Token, ancestry
from cloudless.workflow.engine.tokens import outcomes
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope
from cloudless.workflow.engine.values.json_values import NULL


def catchers(graph: Graph, tokens: Mapping[int, Token], token_id: int) -> Iterator[tuple[Token, Node]]:
    """Yields the catch events around a token in order of precedence, each with the token of its scope or activity."""
    chain = [tokens[ancestor] for ancestor in ancestry(tokens, token_id)]
    for inner, outer in pairwise((chain[0], *chain)):
        starts = graph.event_starts.get(outer.node, []) if outer.role is not Role.BODY else []
        interrupted = any(start.interrupting and start.scope == inner.node for start in starts)
        inside = [] if interrupted else [start for start in starts if start.scope != inner.node]
        attached = graph.boundaries.get(outer.node, []) if outer.role is not Role.ITEM else []
        for group in (inside, attached):
            ordered = sorted(group, key=lambda event: event.caught_escalation == ANY_CODE)
            yield from ((outer, event) for event in ordered if event.caught_escalation)


def throw(draft: RunDraft, token: Token) -> None:
    """Throws the token's escalation. The throw event goes on, unless the catch event interrupts it."""
    _escalate(draft, token, Scope(draft, token).name(draft.node(token).escalation, "escalation code") or token.node)
    if token.id in draft.tokens:
        draft.update(token, stage=Stage.COMPLETE)


def from_child(draft: RunDraft, event: events.Escalate) -> None:
    """Throws, at the calling token, an escalation that comes from the called run."""
    token = draft.tokens[event.token]
    try:
        _escalate(draft, token, event.code)
    except Blocked as cause:
        outcomes.blocked(draft, outcomes.stop_attempt(draft, token), cause)


def _escalate(draft: RunDraft, token: Token, code: str) -> None:
    """Passes an escalation to its nearest catch event, or else to a calling run that catches it."""
    for owner, event in catchers(draft.graph, draft.tokens, token.id):
        if event.caught_escalation in (code, ANY_CODE):
            _catch(draft, owner, event)
            return
    above = draft.origin.parent.escalations if draft.origin.parent else ()
    interrupting = next((interrupts for caught, interrupts in above if caught in (code, ANY_CODE)), None)
    if interrupting is not None:
        draft.send(NotifyParent(escalation=code))
    if interrupting:  # the caller's cancellation would come only after further steps had started
        outcomes.end_run(draft, Phase.CANCELLED, Failure("Cancelled", f"a caller catches the escalation {code}"))


def _catch(draft: RunDraft, owner: Token, event: Node) -> None:
    """Starts the event subprocess or boundary event that catches an escalation, interrupting if it must."""
    if not event.interrupting:
        draft.require_tokens(1)
    if event.opens_scope:
        outcomes.start_event_subprocess(draft, owner, event, NULL)
        return
    if event.interrupting:
        outcomes.discard(draft, owner, StepState.CANCELLED)
    draft.spawn(event.id, owner.parent)
