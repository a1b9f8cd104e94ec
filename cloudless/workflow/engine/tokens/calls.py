"""Passes input, results and errors between a `call` step and the run that it starts."""

from __future__ import annotations

from cloudless.errors import CloudlessError, InvalidArgument, ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import (
    OUTPUT,
    ROOT_TOKEN,
    Failure,
    NotifyParent,
    Parent,
    Phase,
    Run,
    Status,
    Token,
    ancestry,
    output_of,
    task_input,
)
from cloudless.workflow.engine.tokens import escalations
from cloudless.workflow.engine.values import json_values


def calling(run: Run | None, token_id: int, attempt: int) -> Token | None:
    """Returns the token if that attempt is still waiting for its called run, and otherwise None."""
    token = None if run is None else run.tokens.get(token_id)
    return token if token is not None and (token.status, token.attempt) == (Status.RUNNING, attempt) else None


def parent_of(graph: Graph, run: Run, token: Token) -> Parent:
    """Returns the Parent record for the run that the token starts. Raises ResourceExhausted if calls nest too deep."""
    above = run.header.origin.parent or Parent(0, 0, 0, depth=0)
    if above.depth >= limits.CALL_DEPTH_MAX:
        raise ResourceExhausted(f"calls are nested more than {limits.CALL_DEPTH_MAX} deep", reason="CallTooDeep")
    catches = (
        catch for ancestor in ancestry(run.tokens, token.id) for catch in graph.nodes[run.tokens[ancestor].node].catches
    )
    scopes = graph.scopes_of(graph.nodes[token.node])
    inside = {start.caught_error for scope in scopes for start in graph.event_starts.get(scope.id, ())} - {""}
    caught = tuple(sorted({*above.caught, *inside, *(code for catch in catches for code in catch.codes)}))
    own = (
        (event.caught_escalation, event.interrupting) for _, event in escalations.catchers(graph, run.tokens, token.id)
    )
    escalated = tuple(dict.fromkeys((*own, *above.escalations)))
    return Parent(run.id, token.id, token.attempt, above.depth + 1, caught, escalated)


def input_of(run: Run, token: Token) -> str:
    """Returns the input of the called workflow as canonical JSON. Raises InvalidArgument."""
    return json_values.canonical(task_input(run, token), "the input of the called workflow")


def refusal(token: Token, error: CloudlessError) -> events.Fail:
    """Returns the event that fails the calling token with this error, as an incident if a limit was reached."""
    limit = isinstance(error, ResourceExhausted) or error.reason in ("ValueTooLarge", "ValueTooDeep")
    return events.Fail(token.id, token.attempt, Failure(error.reason, error.message), incident=limit)


def notice(child: Run, token: Token, effect: NotifyParent) -> events.Event | None:
    """Returns the event for the calling token, or None after a rerun, which notifies when it ends."""
    if effect.escalation:
        return events.Escalate(token.id, effect.escalation)
    return result_of(child, token) if child.header.phase.finished else None


def result_of(child: Run, token: Token) -> events.Event:
    """Returns the event that reports a finished run to the calling token."""
    header = child.header
    if header.phase is Phase.SUCCEEDED:
        try:
            output = json_values.canonical(output_of(child), "the output of the called workflow")
        except InvalidArgument as error:
            return refusal(token, error)
        return events.Complete(token.id, token.attempt, output)
    cause = header.failure or Failure(header.phase.value)
    failure = Failure(cause.code, f"run {child.id}: {cause.message or header.phase}", cause.business)
    return events.Fail(token.id, token.attempt, failure, payload=child.value(ROOT_TOKEN, OUTPUT) or json_values.NULL)
