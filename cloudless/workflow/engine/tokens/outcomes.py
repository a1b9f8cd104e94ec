"""Ends tokens: by success, cancellation, or failure with its retries, catches and incidents."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from msgspec.structs import replace

from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import ANY_CODE, EXIT, Catch, Join, Node, OnError, Retry, catch_key
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    CHECKPOINT,
    INPUT,
    MARKED,
    OUTPUT,
    REFERENCE,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_OUTPUT,
    STEP_STATE,
    CancelChild,
    Ending,
    Failure,
    NotifyParent,
    Phase,
    Role,
    Stage,
    Status,
    StepState,
    Token,
    ancestry,
)
from cloudless.workflow.engine.tokens import branches, event_subprocesses, hooks, items, joins
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.hooks import error_json
from cloudless.workflow.engine.tokens.variables import Scope
from cloudless.workflow.engine.values import json_values

_RECORDED_AS = {
    StepState.SUCCEEDED: Type.STEP_SUCCEEDED,
    StepState.FAILED: Type.STEP_FAILED,
    StepState.SKIPPED: Type.STEP_SKIPPED,
    StepState.CANCELLED: Type.STEP_CANCELLED,
    Phase.SUCCEEDED: Type.RUN_SUCCEEDED,
    Phase.FAILED: Type.RUN_FAILED,
    Phase.CANCELLED: Type.RUN_CANCELLED,
}


def stop_attempt(draft: RunDraft, token: Token) -> Token:
    """Ends what the current attempt has started. Boundary events stay armed."""
    if token.id == ROOT_TOKEN:
        branches.note_stopped(draft)
    for child in draft.children(token.id):
        if child.role is not Role.WATCH or not draft.node(child).host:
            discard(draft, child, StepState.CANCELLED)
    if token.child:
        draft.send(CancelChild(token.child))
    return draft.update(token, child=0, due_ms=0, deadline_ms=0, remaining_ms=0)


def discard(
    draft: RunDraft, token: Token, state: StepState, failure: Failure | None = None, *, counts_as: str = ""
) -> None:
    """Records how a token ended, and removes it with its descendants. Its scope does not react."""
    for child in draft.children(token.id):
        discard(draft, child, StepState.CANCELLED)
    if token.child:
        draft.send(CancelChild(token.child))
    output = draft.values(token.id).get(OUTPUT) if state is StepState.SUCCEEDED else None
    unstarted = state is StepState.CANCELLED and not token.visit
    if token.role is not Role.WATCH and (not unstarted or keeps_result(draft, token)):
        skipped = '"skipped"' if state is StepState.SKIPPED else None
        total = (
            str(token.total) if token.total and state is not StepState.SUCCEEDED else None
        )  # some may not have begun
        detail = {"state": skipped, "items": total, "countsAs": f'"{counts_as}"' if counts_as else None}
        draft.record(_RECORDED_AS[state], token, output=output, error=error_json(failure), **detail)
        if token.visit:
            hooks.fire(draft, token, "cancelled" if skipped else state.value, failure)
    if unstarted and keeps_result(draft, token) and draft.node(draft.tokens[token.parent]).dag:
        draft.put(token.parent, STEP_STATE + token.node, None)  # after a rerun, its dependents must wait for it
    else:
        keep_result(draft, token, state, output, failure)
    if state in (StepState.FAILED, StepState.CANCELLED):
        items.keep(draft, token)
    draft.remove(token)


def keeps_result(draft: RunDraft, token: Token) -> bool:
    """Returns whether the token is a step or a body whose parent's node keeps its steps' results."""
    return token.role in (Role.STEP, Role.BODY) and draft.node(draft.tokens[token.parent]).keeps_steps


def keep_result(draft: RunDraft, token: Token, state: StepState, output: str | None, failure: Failure | None) -> None:
    """Stores a step's state, output and error in its parent scope, if that scope keeps results."""
    if keeps_result(draft, token):
        draft.put(token.parent, STEP_STATE + token.node, state.value)
        draft.put(token.parent, STEP_OUTPUT + token.node, None if output == json_values.NULL else output)
        draft.put(token.parent, REFERENCE + token.node, output and draft.values(token.id).get(REFERENCE))
        draft.put(token.parent, STEP_ERROR + token.node, error_json(failure))


def finish(draft: RunDraft, token: Token, state: StepState, failure: Failure | None = None) -> None:
    """Ends a token whose successors on edges exist already, and lets its parent go on."""
    discard(draft, token, state, failure)
    if token.role in (Role.HOOK, Role.WATCH):
        return
    if token.node == EXIT:
        end_run(draft, Phase.FAILED if failure else Phase.SUCCEEDED, failure)
        return
    parent = draft.tokens[token.parent]
    if token.role is Role.ITEM:
        if parent.status is Status.OPEN:
            draft.update(parent, status=Status.READY, stage=Stage.REPEAT)
        return
    if draft.node(parent).dag:
        draft.put(parent.id, STEP_STATE + token.node, state.value)  # also if an operator cancels it before its start
        start_triggered(draft, parent, joins.waiting_for(draft.graph, draft.node(token)))
    close_if_empty(draft, parent)


def close_if_empty(draft: RunDraft, scope: Token) -> None:
    """Makes an open scope without live steps ready to close, and disarms its event subprocesses."""
    if draft.tokens[scope.id].status is Status.OPEN and draft.is_empty(scope.id):
        event_subprocesses.disarm(draft, scope)
        draft.update(scope, status=Status.READY, stage=Stage.CLOSE)


def start_event_subprocess(draft: RunDraft, scope: Token, start: Node, payload: str) -> None:
    """Starts an event subprocess. An interrupting one ends all else in the scope, except its boundary events."""
    for child in draft.children(scope.id) if start.interrupting else ():
        if child.role is not Role.WATCH or not draft.node(child).host:
            discard(draft, child, StepState.CANCELLED)
    draft.put(draft.spawn(start.scope, scope.id).id, INPUT, payload)


def start_triggered(draft: RunDraft, scope: Token, nodes: Iterable[Node]) -> None:
    """Starts or skips each node whose trigger rule is decided, and so on downstream."""
    todo = deque(nodes)
    while todo:
        node, values = todo.popleft(), draft.values(scope.id)
        if STEP_STATE + node.id in values:
            continue
        draft.cost += len(node.needs) // 4
        state = joins.decided(draft.graph, node, values)
        if state is None:
            continue
        draft.put(scope.id, STEP_STATE + node.id, state.value)
        if state is StepState.RUNNING:
            draft.spawn(node.id, scope.id)
        else:
            draft.record(Type.STEP_SKIPPED, Token(0, node.id, scope.id, since_ms=draft.now_ms), state=f'"{state}"')
            todo += joins.waiting_for(draft.graph, node)


def end_run(draft: RunDraft, phase: Phase, failure: Failure | None = None) -> None:
    """With exit steps, the first call starts them and the second ends the run. They cannot undo a failure."""
    root, ending = draft.tokens[ROOT_TOKEN], draft.header.ending
    if marked := draft.values(ROOT_TOKEN).get(MARKED):
        draft.put(ROOT_TOKEN, MARKED, None)
        marked_phase, reason = json_values.decode(marked)
        if marked_phase != Phase.SUCCEEDED:
            phase, failure = Phase(marked_phase), Failure("Cancelled", reason)
    if phase is not Phase.SUCCEEDED and draft.steps_in(ROOT_TOKEN):  # else `stop_attempt` has noted them
        branches.note_stopped(draft)
    for child in draft.children(ROOT_TOKEN):
        discard(draft, child, StepState.CANCELLED)
    if ending is None and EXIT in draft.graph.nodes and root.visit and not draft.hidden_entry:
        draft.set_header(ending=Ending(phase, failure))
        draft.steps = draft.history_bytes = 0  # these limits may be why it ends
        draft.update(root, status=Status.OPEN, stage=Stage.ATTEMPT, deadline_ms=0)
        draft.spawn(EXIT, ROOT_TOKEN)
        return
    if ending is not None and ending.phase is not Phase.SUCCEEDED:
        phase, failure = ending.phase, ending.failure
    draft.record(_RECORDED_AS[phase], root, error=error_json(failure))
    if root.visit:
        hooks.fire(draft, root, phase.lower(), failure)
    draft.remove(root)
    draft.set_header(phase=phase, ended_ms=draft.now_ms, failure=failure, ending=None)
    if draft.origin.parent is not None:
        draft.send(NotifyParent())


def backoff_ms(retry: Retry, failures: int) -> int:
    """Returns the delay after the `failures`th failure."""
    power = min(failures - 1, 64)
    delay_ms: int = retry.delay_ms * retry.factor_percent**power // 100**power
    return min(delay_ms, max(retry.max_delay_ms, retry.delay_ms))


def may_retry(token: Token, failure: Failure) -> bool:
    """Returns whether the token has retries left and the failure is not a business error."""
    return token.retries > 0 and not failure.business


def fail_attempt(
    draft: RunDraft, token: Token, failure: Failure, *, delay_ms: int | None = None, payload: str = json_values.NULL
) -> None:
    """Retries the token if it may, and otherwise gives up."""
    failure = _located(failure, token)
    token = stop_attempt(draft, token)
    draft.put(token.id, CHECKPOINT, None)
    token = draft.update(token, failures=token.failures + 1, failure=failure, stage=Stage.ATTEMPT)
    if token.role is Role.BODY:  # its items have had their retries
        token = draft.update(token, stage=Stage.REPEAT, count=0)
    elif may_retry(token, failure):
        delay_ms = backoff_ms(draft.node(token).retry, token.failures) if delay_ms is None else delay_ms
        status, due_ms = (Status.BACKOFF, draft.now_ms + delay_ms) if delay_ms else (Status.READY, 0)
        draft.update(token, status=status, due_ms=due_ms, retries=token.retries - 1)
        return
    give_up(draft, token, failure, payload)


def blocked(draft: RunDraft, token: Token, cause: Blocked) -> None:
    """Fails a token that the engine itself could not move, or raises an incident. A retry would fail the same way."""
    token = draft.tokens[token.id]
    failure = _located(cause.failure, token)
    if token.role is Role.WATCH:
        host = draft.tokens[token.parent]
        if cause.incident or OnError.INCIDENT in (draft.node(token).on_error, draft.node(host).on_error):
            raise_incident(draft, token, failure)
        else:
            draft.remove(token)
            give_up(draft, host, failure)
    elif cause.incident and token.role is not Role.HOOK:
        raise_incident(draft, token, failure)
    else:
        give_up(draft, token, failure)


def give_up(draft: RunDraft, token: Token, failure: Failure, payload: str = json_values.NULL) -> None:
    """Skips, catches, tolerates or propagates a failure that is not retried, or raises an incident."""
    failure, node = _located(failure, token), draft.node(token)
    if token.role is Role.HOOK:
        hooks.failed(draft, token, node, failure)
        finish(draft, token, StepState.FAILED, failure)
    elif failure.code in node.skip_on and token.stage is not Stage.LEAVE:
        draft.put(token.id, OUTPUT, None)
        draft.update(stop_attempt(draft, token), status=Status.READY, stage=Stage.LEAVE, failure=None)
    elif (catch := _catch_of(draft, token, failure)) is not None:
        _take(draft, token, catch, failure, payload)
    elif token.role is Role.ITEM and _catch_of(draft, draft.tokens[token.parent], failure) is not None:
        propagate(draft, token, failure, payload)
    elif node.on_error is OnError.CONTINUE and token.stage is not Stage.LEAVE and token.id != ROOT_TOKEN:
        draft.put(token.id, OUTPUT, None)
        draft.update(stop_attempt(draft, token), status=Status.READY, stage=Stage.LEAVE, failure=failure)
    elif node.on_error is not OnError.INCIDENT:
        # A failed scope can no longer start its event subprocess, so look for one first.
        catchable = failure.business and draft.graph.event_starts and draft.header.ending is None
        if not (catchable and _throw(draft, token, failure, payload)):
            propagate(draft, token, failure, payload)
    elif not (failure.business and _throw(draft, token, failure, payload)):
        raise_incident(draft, token, failure)


def propagate(draft: RunDraft, token: Token, failure: Failure, payload: str = json_values.NULL) -> None:
    """Fails the token and its parent. The other steps of a `dag`, and the other items of a step, finish first."""
    if token.id == ROOT_TOKEN:
        end_run(draft, Phase.FAILED, failure)
        return
    parent = draft.tokens[token.parent]
    if token.role is Role.ITEM:  # a catch handles the whole step, but must not hide another item's failure
        waits = items.are_independent(draft, parent) and bool(parent.failure or not _catch_of(draft, parent, failure))
    else:
        waits = token.node == EXIT or (draft.node(parent).dag and not draft.node(parent).fails_fast)
    if waits:
        draft.update(parent, failure=parent.failure or items.named_in(draft, token, failure))
        finish(draft, token, StepState.FAILED, failure)
    else:
        discard(draft, token, StepState.FAILED, failure)
        fail_attempt(draft, parent, failure, payload=payload)


def raise_incident(draft: RunDraft, token: Token, failure: Failure) -> None:
    """Records an incident in the history and parks the token with it, clearing its timers."""
    failure = _located(failure, token)
    sequence = draft.record(Type.INCIDENT_RAISED, token, error=error_json(failure))
    draft.update(token, status=Status.INCIDENT, failure=failure, incident=sequence, due_ms=0, deadline_ms=0)


def _located(failure: Failure, token: Token) -> Failure:
    """Returns the failure with the token's node as its origin, unless it has one, and with its message truncated."""
    return replace(failure, node=failure.node or token.node, message=failure.message[: limits.MESSAGE_CHARS_MAX])


def _catch_of(draft: RunDraft, token: Token, failure: Failure) -> Catch | None:
    """Returns the catch for the failure's code, else a catch-all; None for items and caught steps."""
    if token.role is Role.ITEM or token.stage is Stage.LEAVE:  # the body catches; a caught step cannot catch again
        return None
    catches = [catch for catch in draft.node(token).catches if failure.business or not catch.business_only]
    return next((catch for code in (failure.code, ANY_CODE) for catch in catches if code in catch.codes), None)


def _take(draft: RunDraft, token: Token, catch: Catch, failure: Failure, payload: str) -> None:
    """Continues a failed token by its catch: at the catch's target, or as a success with the catch's output."""
    if catch.to:
        discard(draft, token, StepState.FAILED, failure)
        caught = draft.spawn(catch.to, token.parent)
        if draft.node(caught).join is Join.ACTIVE:
            draft.update(caught, stage=Stage.JOIN, via=catch_key(draft.node(token)))
        draft.put(caught.id, OUTPUT, payload)
        return
    token = draft.update(stop_attempt(draft, token), status=Status.READY, stage=Stage.LEAVE, failure=failure)
    try:
        error = json_values.decode(error_json(failure) or json_values.NULL)
        draft.put(token.id, OUTPUT, Scope(draft, token, error=error).json(catch.output, "catch output"))
    except Blocked as cause:
        propagate(draft, token, _located(cause.failure, token))


def _throw(draft: RunDraft, token: Token, failure: Failure, payload: str) -> bool:
    """Passes a business error to the nearest scope or caller that catches it. False: there is none."""
    for outer in [draft.tokens[ancestor] for ancestor in ancestry(draft.tokens, token.parent)]:
        if (start := event_subprocesses.for_error(draft, outer, failure.code)) is not None:
            discard(draft, token, StepState.FAILED, failure)
            start_event_subprocess(draft, outer, start, payload)
            return True
        if (catch := _catch_of(draft, outer, failure)) is not None:
            discard(draft, token, StepState.FAILED, failure)
            _take(draft, outer, catch, failure, payload)
            return True
    parent = draft.origin.parent
    if parent is None or not {failure.code, ANY_CODE} & set(parent.caught):
        return False
    if token.id != ROOT_TOKEN:
        discard(draft, token, StepState.FAILED, failure)
    draft.put(ROOT_TOKEN, OUTPUT, payload)
    end_run(draft, Phase.FAILED, failure)
    return True
