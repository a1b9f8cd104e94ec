"""Applies the events of executors, timers and messages to a run. A refusal raises a CloudlessError."""

from __future__ import annotations

from msgspec.structs import replace

from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import EXIT, ROOT, Executor, Work
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    INPUT,
    NOTE,
    OUTPUT,
    PREVIOUS,
    ROOT_TOKEN,
    Failure,
    Phase,
    Role,
    Stage,
    StartChild,
    Status,
    StepState,
    Token,
)
from cloudless.workflow.engine.payloads import inputs
from cloudless.workflow.engine.tokens import moves, outcomes, repetition, sensors, suspects, timeouts
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.hooks import error_json
from cloudless.workflow.engine.transitions import marking
from cloudless.workflow.engine.values import large, schemas
from cloudless.workflow.engine.values.json_values import NULL, encode

_ACTIVE = (Status.QUEUED, Status.RUNNING, Status.WAITING)


def start(draft: RunDraft, event: events.Start) -> None:
    """Validates a run's input, creates its root token, and queues or starts the run."""
    root, at = draft.graph.root, event.origin.at
    nodes = draft.graph.nodes
    if unknown := [
        node_id for node_id in at if node_id not in nodes or nodes[node_id].scope != ROOT or node_id == EXIT
    ]:
        raise InvalidArgument(f"the workflow has no top-level step {unknown[0][:60]!r}", reason="StepNotFound")
    if not at and not root.dag and not root.starts:
        raise FailedPrecondition("only a message or a timer starts this workflow", reason="NoManualStart")
    own_entry = any(draft.graph.nodes[node_id].hidden for node_id in at)
    given = inputs.with_defaults(event.input, defaults="" if own_entry else draft.graph.definition.input_defaults)
    if root.schema and not own_entry and (why := schemas.violation(root.schema, given)) is not None:
        raise InvalidArgument(f"the input does not match the workflow's schema: {why}", reason="InvalidInput")
    if root.merge and event.input != NULL and event.input[0] != "{":
        raise InvalidArgument("the input of a process must be an object of variables", reason="InvalidInput")
    draft.spawn(ROOT, 0, status=Status.QUEUED)
    draft.set_header(phase=Phase.QUEUED, created_ms=draft.now_ms)
    draft.put(ROOT_TOKEN, INPUT, given)
    for node, output in event.previous.items():
        draft.put(ROOT_TOKEN, PREVIOUS + node, output)
    if event.queued:
        draft.record(Type.RUN_QUEUED)
    else:
        release(draft, events.Release())


def release(draft: RunDraft, event: events.Release) -> None:
    """Starts a queued run by making its root token ready."""
    if draft.header.phase is Phase.QUEUED:
        for node, output in event.previous.items():
            draft.put(ROOT_TOKEN, PREVIOUS + node, output)
        draft.set_header(phase=Phase.RUNNING, started_ms=draft.now_ms)
        draft.record(Type.RUN_STARTED)
        draft.update(draft.tokens[ROOT_TOKEN], status=Status.READY)


def token_of(draft: RunDraft, token_id: int) -> Token:
    """Returns the token with this id, and raises NotFound if it has ended or never existed."""
    if token_id not in draft.tokens:
        raise NotFound(f"task {token_id} of run {draft.origin.id} has ended, or never existed", reason="TaskNotFound")
    return draft.tokens[token_id]


def _task(draft: RunDraft, token_id: int, attempt: int, *, any_attempt: bool = False) -> tuple[Token, Work]:
    """Returns a task's token and its work. Raises FailedPrecondition unless the attempt is still wanted."""
    token = token_of(draft, token_id)
    work = draft.node(token).work
    if work is None or token.role is Role.BODY:
        raise FailedPrecondition(f"step {token.node} is not a task", reason="NotATask")
    if any_attempt:
        wanted = token.stage is Stage.ATTEMPT and (token.status is not Status.INCIDENT or attempt in token.survivors)
        wanted &= token.settled < (attempt or token.attempt) <= token.attempt
    else:
        wanted = token.status in _ACTIVE and attempt in (0, token.attempt)
    if not wanted or not token.attempt:
        raise FailedPrecondition(f"this attempt of step {token.node} has ended", reason="AttemptEnded")
    return token, work


def grant(draft: RunDraft, event: events.Grant) -> None:
    """Starts the attempt of a step that was waiting for a slot of a pool."""
    token = token_of(draft, event.token)
    if token.status is not Status.POOLED:
        raise FailedPrecondition(f"step {token.node} is not waiting for a pool", reason="NotWaiting")
    try:
        moves.start_attempt(draft, draft.update(token, status=Status.READY))
    except Blocked as cause:
        outcomes.blocked(draft, token, cause)


def lease(draft: RunDraft, event: events.Lease) -> None:
    """Gives a queued task to a worker, until the lease's due time."""
    token, _ = _task(draft, event.token, 0)
    if token.status is not Status.QUEUED:
        raise FailedPrecondition(f"step {token.node} is not waiting for a worker", reason="TaskTaken")
    due_ms = draft.now_ms + event.duration_ms
    draft.update(token, status=Status.RUNNING, holder=event.worker, due_ms=due_ms, attempt_ms=draft.now_ms)
    repetition.refill(draft, token)
    if token.pending:
        timeouts.began(draft, token)


def begin(draft: RunDraft, event: events.Begin) -> None:
    """Starts the run timeout of an attempt that was waiting to begin."""
    token, _ = _task(draft, event.token, event.attempt)
    if token.pending:
        timeouts.began(draft, token)


def suspend(draft: RunDraft, event: events.Suspend) -> None:
    """Pauses or resumes the timeout of a task's attempt."""
    token, _ = _task(draft, event.token, event.attempt)
    (timeouts.suspend if event.suspended else timeouts.resume)(draft, token)


def renew(draft: RunDraft, event: events.Renew) -> None:
    """Extends a worker's lease on a running task."""
    token, _ = _task(draft, event.token, event.attempt)
    if token.status is not Status.RUNNING or not token.due_ms:
        raise FailedPrecondition(f"step {token.node} is not leased", reason="AttemptEnded")
    draft.update(token, due_ms=draft.now_ms + event.duration_ms)


def complete(draft: RunDraft, event: events.Complete) -> None:
    """Accepts a task's output and resumes its token, or fails the attempt if the output is invalid."""
    token, work = _task(draft, event.token, event.attempt, any_attempt=True)
    if (rejection := sensors.rejection(draft, token, event.output)) is not None:
        fail(draft, events.Fail(event.token, event.attempt, rejection, info=event.info))
        return
    schema = draft.node(token).schema
    if schema and work.executor is Executor.JOB and large.references(event.output):
        failure = Failure("OutputTooLarge", "outputSchema cannot check an output above 256 KiB")
        fail(draft, events.Fail(token.id, event.attempt, failure, incident=True, info=event.info))
        return
    if schema and (why := schemas.violation(schema, event.output)) is not None:
        message = f"the output does not match its schema: {why}"
        if work.executor is Executor.HUMAN:
            raise InvalidArgument(message, reason="InvalidOutput")
        fail(draft, events.Fail(event.token, event.attempt, Failure("InvalidOutput", message), info=event.info))
        return
    try:
        draft.require_room([(token.id, OUTPUT, event.output)])
    except Blocked as cause:
        if work.executor is Executor.HUMAN:
            raise ResourceExhausted(cause.failure.message, reason=cause.failure.code) from None
        fail(draft, events.Fail(token.id, event.attempt, cause.failure, incident=True, info=event.info))
        return
    if token.status is Status.INCIDENT:
        draft.record(Type.INCIDENT_RESOLVED, token, action=encode("complete"), incident=str(token.incident))
        token = draft.update(token, incident=0, failure=None)
    suspects.completed(draft, token, event.host)
    current = event.attempt in (0, token.attempt)
    winner = token if current else replace(token, attempt=event.attempt, holder="")
    draft.record(Type.ATTEMPT_SUCCEEDED, winner, holder=_holder(winner), info=event.info)
    token = draft.update(token, settled=token.attempt, survivors=(), failed_on=(), child=0 if current else token.child)
    _resume(draft, outcomes.stop_attempt(draft, token), event.output)


def _resume(draft: RunDraft, token: Token, output: str) -> None:
    """Gives a token its output, and makes it ready to complete."""
    draft.put(token.id, OUTPUT, output)
    draft.update(token, status=Status.READY, stage=Stage.COMPLETE, due_ms=0, deadline_ms=0)
    _disarm(draft, token)


def _disarm(draft: RunDraft, token: Token) -> None:
    """Removes the token's boundary events, so that none interrupts a step with a result while its run pauses."""
    for watch in draft.children(token.id):
        draft.remove(watch)


def _holder(token: Token) -> str | None:
    """Returns the token's holder as JSON text, or None."""
    return encode(token.holder) if token.holder else None


def _ends_survivor(draft: RunDraft, token_id: int, attempt: int) -> bool:
    """Forgets the attempt if it is one that was lost before, and returns whether it was."""
    token = token_of(draft, token_id)
    if attempt in token.survivors:
        draft.update(token, survivors=tuple(survivor for survivor in token.survivors if survivor != attempt))
    return attempt in token.survivors


def fail(draft: RunDraft, event: events.Fail) -> None:
    """Records a failed attempt, and then waits as a sensor, raises an incident, retries or gives up."""
    if _ends_survivor(draft, event.token, event.attempt):
        return
    token, _ = _task(draft, event.token, event.attempt)
    failure = Failure(
        event.failure.code[: limits.NAME_CHARS_MAX],
        event.failure.message[: limits.MESSAGE_CHARS_MAX],
        event.failure.business,
        token.node,
    )
    draft.record(Type.ATTEMPT_FAILED, token, holder=_holder(token), info=event.info, error=error_json(failure))
    if failure.code == sensors.NOT_READY and (sensor := draft.node(token).sensor) is not None:
        if sensors.keep_checkpoint(draft, token, event.payload):
            sensors.wait(draft, token, sensor, failure, event.delay_ms)
        return
    token = draft.update(token, child=0, retries=token.retries if event.retries is None else event.retries)
    token = suspects.failed(draft, token, "" if failure.business else event.host)
    if event.incident and token.role is not Role.HOOK:
        outcomes.raise_incident(draft, token, failure)
    else:
        outcomes.fail_attempt(draft, token, failure, delay_ms=event.delay_ms, payload=event.payload)


def lose(draft: RunDraft, event: events.Lose) -> None:
    """Records a lost attempt and makes the task ready again, or raises an incident at the limit."""
    if not event.survives and _ends_survivor(draft, event.token, event.attempt):
        return
    token, _ = _task(draft, event.token, event.attempt)
    failure = Failure("Lost", event.message[: limits.MESSAGE_CHARS_MAX], node=token.node)
    draft.record(Type.ATTEMPT_LOST, token, holder=_holder(token), info=event.info, error=error_json(failure))
    token = draft.update(outcomes.stop_attempt(draft, token), losses=token.losses + 1)
    if event.survives:
        token = draft.update(token, survivors=(*token.survivors, token.attempt)[-limits.SURVIVORS_MAX :])
    if draft.node(token).incident_on_loss:
        outcomes.raise_incident(draft, token, failure)
    elif token.losses >= limits.LOSSES_MAX:  # the step itself may be what kills its workers
        outcomes.blocked(draft, token, Blocked("Lost", f"{token.losses} attempts were lost", incident=True))
    else:
        draft.update(token, status=Status.READY)


def note(draft: RunDraft, event: events.Note) -> None:
    """Stores a named note among a task token's values."""
    token, _ = _task(draft, event.token, 0, any_attempt=True)
    draft.put(token.id, NOTE + event.name, event.text)


def set_retries(draft: RunDraft, event: events.SetRetries) -> None:
    """Sets a task's remaining retries without resuming it, and refuses a step that is no task."""
    token = token_of(draft, event.token)
    if draft.node(token).work is None or token.role is Role.BODY:
        raise FailedPrecondition(f"step {token.node} is not a task", reason="NotATask")
    draft.update(token, retries=event.retries)


def assign(draft: RunDraft, event: events.Assign) -> None:
    """Sets the assignee of a human task."""
    token, work = _task(draft, event.token, 0)
    if work.executor is not Executor.HUMAN:
        raise FailedPrecondition(f"step {token.node} is not a human task", reason="NotATask")
    if token.holder != event.assignee:
        draft.record(Type.TASK_ASSIGNED, draft.update(token, holder=event.assignee), holder=encode(event.assignee))


def effect_done(draft: RunDraft, event: events.EffectDone) -> None:
    """Removes a finished effect from the outbox, and records the child run that it started."""
    effect = draft.outbox.pop(event.effect, None)
    if event.child and isinstance(effect, StartChild):
        token = draft.update(draft.tokens[effect.token], child=event.child)
        draft.record(Type.CHILD_STARTED, token, run=str(event.child))


def deliver(draft: RunDraft, event: events.Deliver) -> None:
    """Delivers a message to a token that waits for it, and resumes that token."""
    token = token_of(draft, event.token)
    wait = draft.node(token).wait
    if token.status is not Status.WAITING or wait is None or wait.message is None:
        raise FailedPrecondition(f"step {token.node} is not waiting for a message", reason="NotWaiting")
    try:
        _require_room_to_fire(draft, token)
        draft.require_room([(token.id, OUTPUT, event.payload)])
    except Blocked as cause:  # the sender keeps the message, which an incident would lose
        raise FailedPrecondition(cause.failure.message, reason=cause.failure.code) from None
    draft.record(Type.MESSAGE_RECEIVED, token, name=encode(token.task_type), key=encode(token.key))
    _fire(draft, token, event.payload)


def is_due(time_ms: int, now_ms: int) -> bool:
    """Returns whether the time is set, meaning above 0, and has been reached."""
    return 0 < time_ms <= now_ms


def tick(draft: RunDraft, _: events.Tick) -> None:
    """Fires timers in order of due time until the run must pause. The rest stay due."""
    due = sorted(
        (time_ms, token.id)
        for token in draft.tokens.values()
        for time_ms in (token.due_ms, token.deadline_ms)
        if is_due(time_ms, draft.now_ms)
    )
    for position, (time_ms, token_id) in enumerate(due):
        if position and draft.spent:
            return
        token = draft.tokens.get(token_id)
        if token is not None and token.due_ms == time_ms:
            _due(draft, token)
        elif token is not None and token.deadline_ms == time_ms:
            _time_out(draft, token)


def _due(draft: RunDraft, token: Token) -> None:
    """Ends a due token's backoff, marks its attempt as lost, or fires its timer."""
    if token.status is Status.BACKOFF:
        draft.update(token, status=Status.READY, due_ms=0)
    elif token.status is Status.RUNNING:
        lose(draft, events.Lose(token.id, token.attempt, "the worker's lease ended"))
    else:
        try:
            _require_room_to_fire(draft, token)
        except Blocked as cause:
            outcomes.blocked(draft, token, cause)
        else:
            _fire(draft, token, NULL)


def _time_out(draft: RunDraft, token: Token) -> None:
    """Fails the token's attempt with its timeout, and records that if it is a task."""
    node = draft.node(token)
    failure = timeouts.failure_of(node, token)
    if node.work is not None:
        draft.record(Type.ATTEMPT_FAILED, token, holder=_holder(token), error=error_json(failure))
    elif token.id == ROOT_TOKEN and marking.applies(draft):
        marking.time_out(draft)
    outcomes.fail_attempt(draft, token, failure)


def _require_room_to_fire(draft: RunDraft, token: Token) -> None:
    """Raises Blocked if a non-interrupting event would exceed the run's step or token limits."""
    if token.role is Role.WATCH and not draft.node(token).interrupting:
        moves.require_budget(draft)
        draft.require_tokens(1)


def _fire(draft: RunDraft, token: Token, payload: str) -> None:
    """Fires a timer or message: completes a wait step, or triggers a boundary event, race or event subprocess."""
    if token.role is not Role.WATCH:
        _resume(draft, token, payload)
        return
    node, host = draft.node(token), draft.tokens[token.parent]
    if node.error:
        draft.remove(token)
        failure = Failure(node.error, f"interrupted by {node.name or node.id}", business=True)
        outcomes.fail_attempt(draft, host, failure, payload=payload)
        return
    if node.opens_scope:
        draft.update(token, status=Status.READY, due_ms=0, count=token.count + 1)
        outcomes.start_event_subprocess(draft, host, node, payload)
        return
    if not node.host:
        outcomes.discard(draft, host, StepState.SUCCEEDED)  # the race is decided
    elif node.interrupting:
        outcomes.discard(draft, host, StepState.CANCELLED)
    else:
        draft.update(token, status=Status.READY, due_ms=0, count=token.count + 1)
    draft.steps += 1
    _resume(draft, moves.visit(draft, draft.spawn(node.id, host.parent)), payload)
