"""Moves a ready token through the stages of its node, until it waits or ends.

A stage evaluates first and changes the run last, so that an incident can repeat it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import dag_files
from cloudless.workflow.engine.model.graph import (
    Executor,
    Join,
    Kind,
    Node,
    OnError,
    Split,
    Value,
    Wait,
    Work,
    edge_key,
)
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    ABANDONED,
    INPUT,
    OUTPUT,
    PREVIOUS,
    REFERENCE,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_OUTPUT,
    STEP_STATE,
    VISITS,
    Failure,
    Phase,
    PublishMessage,
    Role,
    Stage,
    StartChild,
    Status,
    StepState,
    Token,
    encode_part,
    step_key,
)
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.tokens import (
    compensation,
    escalations,
    event_subprocesses,
    hooks,
    joins,
    outcomes,
    repetition,
    timeouts,
)
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope, as_name, assign, fields_of
from cloudless.workflow.engine.values import json_values, large, schemas
from cloudless.workflow.engine.values.json_values import NULL, encode, size
from cloudless.workflow.expressions.context import ExpressionError

_STAGE_COST: Final = 5
_OFFERED_AS: Final = {
    Executor.WORKER: Status.QUEUED,
    Executor.BUILTIN: Status.QUEUED,
    Executor.BATCH: Status.QUEUED,
    Executor.JOB: Status.RUNNING,
    Executor.CALL: Status.RUNNING,
    Executor.HUMAN: Status.WAITING,
}


def move(draft: RunDraft, token_id: int) -> None:
    """Runs the token's stages while it is ready, and queues it again if the draft's budget is spent."""
    while (token := draft.tokens.get(token_id)) is not None and token.status is Status.READY:
        draft.cost += _STAGE_COST
        try:
            _STAGES[token.stage](draft, token)
        except Blocked as cause:
            outcomes.blocked(draft, token, cause)
        if draft.spent:
            draft.ready.appendleft(token_id)
            return


def _join(draft: RunDraft, token: Token) -> None:
    """Marks a token as joining, and tries at once to pass a join that waits for all branches."""
    draft.update(token, status=Status.JOINING)
    if draft.node(token).join is Join.ALL:  # another join depends on all tokens, so it waits until none is ready
        pass_join(draft, token)


def pass_join(draft: RunDraft, token: Token) -> bool:
    """Merges the tokens at a join into one that goes on, if they are complete, and returns whether they were."""
    siblings = draft.steps_in(token.parent)
    draft.cost += len(siblings) // 4
    passing = joins.joined(draft.graph, draft.node(token), siblings)
    for arrived in passing:
        if arrived.incident:
            draft.record(Type.INCIDENT_RESOLVED, arrived, action='"retry"', incident=str(arrived.incident))
    for other in passing[1:]:
        draft.remove(other)
    if passing:
        draft.update(passing[0], status=Status.READY, stage=Stage.ENTER, via="", failure=None, incident=0)
    return bool(passing)


def require_budget(draft: RunDraft) -> None:
    """Raises Blocked if the run has reached its limit of steps or of history."""
    if draft.steps >= limits.STEPS_MAX or draft.history_bytes >= limits.HISTORY_BYTES_MAX:
        message = f"the run has taken {limits.STEPS_MAX} steps or written 64 MiB of history; it may loop without end"
        raise Blocked("TooManySteps", message, incident=True)


def visit(draft: RunDraft, token: Token) -> Token:
    """Numbers the token among those of its node, and records its start."""
    number = int(draft.values(ROOT_TOKEN).get(VISITS + token.node, 0)) + 1
    draft.put(ROOT_TOKEN, VISITS + token.node, str(number))
    token = draft.update(token, visit=number, since_ms=draft.now_ms, retries=draft.node(token).retry.max_retries)
    if token.id != ROOT_TOKEN:
        draft.record(Type.STEP_STARTED, token, key=encode(step_key(draft.origin, token)))
        if outcomes.keeps_result(draft, token):
            draft.put(token.parent, STEP_STATE + token.node, StepState.RUNNING.value)
    hooks.fire(draft, token, "started")
    return token


def arm_boundaries(draft: RunDraft, token: Token, *, every: bool = True) -> None:
    """Arms the unarmed boundary events; without `every`, only interrupting ones."""
    armed = {child.node for child in draft.children(token.id)}
    for boundary in draft.graph.boundaries.get(token.node, ()):
        if boundary.wait is not None and boundary.id not in armed and (boundary.interrupting or every):
            draft.spawn(boundary.id, token.id, role=Role.WATCH, stage=Stage.ATTEMPT)


def _enter(draft: RunDraft, token: Token) -> None:
    """Enters a token's node: skips it if `when` is false, or arms its boundaries and begins it."""
    node = draft.node(token)
    require_budget(draft)
    draft.steps += 1
    if token.role is Role.ITEM:
        draft.update(visit(draft, token), stage=Stage.BEGIN)
        return
    draft.require_tokens(len(draft.graph.boundaries.get(node.id, ())))
    if node.when is not None and not Scope(draft, token).holds(node.when, "when"):
        draft.put(token.id, OUTPUT, None)
        draft.update(token, stage=Stage.LEAVE)
        return
    repeats = node.each is not None or node.loop is not None
    token = draft.update(
        token, role=Role.BODY if repeats else Role.STEP, stage=Stage.REPEAT if repeats else Stage.BEGIN
    )
    arm_boundaries(draft, visit(draft, token))


def _begin(draft: RunDraft, token: Token) -> None:
    """Sets the token's input variables, and moves it on to its attempt."""
    node, scope = draft.node(token), Scope(draft, token)
    if token.id == ROOT_TOKEN and draft.hidden_entry:  # its input is not the workflow's
        draft.update(token, stage=Stage.ATTEMPT)
        return
    if token.id == ROOT_TOKEN and node.merge:
        scope.extra = dict(fields_of(draft.values(ROOT_TOKEN).get(INPUT)))
    mapped = scope.assignments(node.inputs, fresh=True)
    assign(draft, token.id, scope.extra | mapped, local=True)
    draft.update(token, stage=Stage.ATTEMPT)


def _attempt(draft: RunDraft, token: Token) -> None:
    """Starts the token's attempt, or makes it wait for a slot if its node has a pool."""
    if (pool := draft.node(token).pool) is not None:
        draft.update(token, status=Status.POOLED, task_type=pool.name, holder="", attempt_ms=draft.now_ms)
    else:
        start_attempt(draft, token)


def start_attempt(draft: RunDraft, token: Token) -> None:
    """Starts the node's action: offers work, arms a wait, opens a scope, throws, or sets its result."""
    node = draft.node(token)
    if token.attempt and token.role is not Role.HOOK:
        require_budget(draft)
        draft.steps += 1
    if node.work is not None:
        token = _offer(draft, token, node.work)
    elif node.wait is not None and (token.role is Role.WATCH or not node.opens_scope):
        token = arm(draft, token, node.wait)
    elif node.kind is Kind.SCOPE:
        token = _open(draft, token, node)
    elif node.split is Split.RACE:
        draft.require_tokens(len(node.edges))
        for edge in node.edges:
            draft.spawn(edge.to, token.id, role=Role.WATCH, stage=Stage.ATTEMPT)
        token = draft.update(token, status=Status.OPEN)
    elif node.escalation is not None or node.compensates is not None:
        (escalations.throw if node.escalation else compensation.throw)(draft, token)
        return
    elif node.error:
        message = "" if node.error_message is None else Scope(draft, token).value(node.error_message, "message")
        text = message if isinstance(message, str) else encode(message)
        outcomes.give_up(draft, token, Failure(node.error, text, business=True))
        return
    else:
        if node.result is not None:  # else it keeps the payload of a caught error
            draft.put(token.id, OUTPUT, Scope(draft, token).json(node.result, "output"))
        draft.update(token, stage=Stage.COMPLETE)
        return
    if token.id in draft.tokens and token.role is not Role.WATCH:
        token = timeouts.offered(draft, token)
        if node.work is not None and token.attempt == 1:
            hooks.fire(draft, token, "offered")


def _offer(draft: RunDraft, token: Token, work: Work) -> Token:
    """Starts a work attempt: evaluates its type, assignees and input, and offers it to its executor."""
    task_type, holder, candidates = token.task_type, "", token.candidates
    if token.role is not Role.HOOK:
        scope = Scope(draft, draft.update(token, attempt=token.attempt + 1))
        try:
            task_type = scope.name(work.type, "task type")
            assignee = scope.value(work.assignee, "assignee") if work.assignee else None
            holder = "" if assignee is None else as_name(assignee, "assignee")
            groups = _names(scope, work.candidate_groups)
            candidates = (*_names(scope, work.candidates), *(f"group/{name}" for name in groups))
            if work.input is not None:
                text = scope.passed_on(work.input, "input")
                _require_readable(draft, text, work.executor)
                draft.require_room([(token.id, INPUT, text)])
                draft.put(token.id, INPUT, text)
        finally:
            draft.update(token, attempt=token.attempt)
    token = draft.update(
        token,
        status=_OFFERED_AS[work.executor],
        attempt=token.attempt + 1,
        attempt_ms=draft.now_ms,
        task_type=task_type,
        holder=holder,
        candidates=candidates,
    )
    people = {name: encode(value) for name, value in (("holder", holder), ("candidates", list(candidates))) if value}
    draft.record(Type.ATTEMPT_STARTED, token, type=encode(task_type), **people)
    if work.executor is Executor.CALL:
        draft.send(StartChild(token.id, token.attempt))
    return token


def _require_readable(draft: RunDraft, text: str, reader: Executor | None) -> None:
    """Raises Blocked if the text refers to a large output that this reader would not get the value of."""
    found, remedy = large.references(text), ""
    if any(reference.run != draft.origin.uid for reference in found):
        remedy = "it cannot leave the run that made it, so merge it there"
    elif found and reader is Executor.JOB:
        if large.references(encode(json_values.decode(text) | {"input": None})):
            remedy = "pass it in the step's input, not in a command or variable"
    elif any(reference.bucket for reference in found):
        remedy = "it is in the bucket, so pass it in the input of a job"
    elif found and reader is not Executor.WORKER:
        remedy = "pass it in the input of a job or a worker"
    if remedy:
        raise Blocked("ValueTooLarge", f"an output is too large for this step; {remedy}", incident=True)


def _names(scope: Scope, values: Sequence[Value]) -> list[str]:
    """Evaluates the assignee expressions into a list of names, or raises Blocked."""
    results = [scope.value(value, "assignees") for value in values]
    names = [
        as_name(name, "assignees") for result in results for name in (result if isinstance(result, list) else [result])
    ]
    if len(names) > limits.CANDIDATES_MAX or (values and not names):  # an empty list would allow every user
        raise Blocked("ExpressionFailed", f"assignees: name 1 to {limits.CANDIDATES_MAX}")
    return names


def arm(draft: RunDraft, token: Token, wait: Wait) -> Token:
    """Sets a timer or a subscription. A boundary timer that will not fire again is removed."""
    scope = Scope(draft, token)
    if wait.timer is None or wait.time is None:
        name, key = scope.name(wait.message, "message name"), scope.name(wait.key, "correlation key")
        return draft.update(token, status=Status.WAITING, task_type=name, key=key)
    try:
        due_ms = timers.due_ms(wait.timer, scope.value(wait.time, "timer"), since_ms=draft.now_ms, fired=token.count)
    except ExpressionError as error:
        raise Blocked("ExpressionFailed", f"timer: {error}") from None
    if due_ms is not None:
        return draft.update(token, status=Status.WAITING, due_ms=max(due_ms, 1))
    if not draft.node(token).host and not draft.node(token).opens_scope:
        raise Blocked("ExpressionFailed", "timer: it would never be due")
    draft.remove(token)
    return token


def _open(draft: RunDraft, token: Token, node: Node) -> Token:
    """Opens a scope: starts its first steps, and arms its event subprocesses."""
    starts = (token.id == ROOT_TOKEN and draft.origin.at) or node.starts
    draft.require_tokens(len(starts) + len(draft.graph.event_starts.get(node.id, ())))
    members = draft.graph.members.get(node.id, ())
    forget_steps(draft, token.id, members if token.attempt else ())
    token = draft.update(token, status=Status.OPEN, attempt=token.attempt + 1, attempt_ms=draft.now_ms, failure=None)
    for start in starts:
        event_subprocesses.pass_payload(draft, draft.spawn(start, token.id))
    if not draft.hidden_entry:
        event_subprocesses.arm(draft, token)
    if node.dag and not starts:
        outcomes.start_triggered(draft, token, members)
    outcomes.close_if_empty(draft, token)
    return token


def forget_steps(draft: RunDraft, scope: int, nodes: Sequence[Node]) -> None:
    """Deletes the stored states, outputs, errors and references of these steps from the scope."""
    for node in nodes:
        for prefix in (STEP_STATE, STEP_OUTPUT, STEP_ERROR, REFERENCE, ABANDONED):
            draft.put(scope, prefix + node.id, None)


def _close(draft: RunDraft, token: Token) -> None:
    """Ends a scope whose steps have ended: fails it if one has failed, and otherwise computes its output."""
    node = draft.node(token)
    if node.dag and token.failure is not None and (not node.last_steps_decide or _last_step_failed(draft, token)):
        outcomes.fail_attempt(draft, token, token.failure)
        return
    if node.keeps_steps or node.result is not None:
        if token.id == ROOT_TOKEN and draft.hidden_entry:
            output = draft.values(token.id).get(STEP_OUTPUT + draft.hidden_entry, NULL)
        else:
            output = Scope(draft, token).passed_on(node.result, "output")
        draft.put(token.id, OUTPUT, output)
    draft.update(token, stage=Stage.COMPLETE, deadline_ms=0)


def _last_step_failed(draft: RunDraft, scope: Token) -> bool:
    """Returns whether a scope has a cancelled step, or a failed one that no other step depends on."""
    for node in draft.graph.members[scope.node]:
        state = draft.values(scope.id).get(STEP_STATE + node.id)
        tolerated = node.on_error is OnError.CONTINUE and (
            state == StepState.FAILED or dag_files.is_teardown(draft.graph, node)
        )
        failed = state in (StepState.FAILED, StepState.UPSTREAM_FAILED) and not tolerated
        if state == StepState.CANCELLED or (failed and node.id not in draft.graph.dependents):
            return True
    return False


def _complete(draft: RunDraft, token: Token) -> None:
    """Checks a token's output, sets its output variables, and publishes its message."""
    node = draft.node(token)
    if token.id == ROOT_TOKEN:
        outcomes.end_run(draft, Phase.SUCCEEDED)
        return
    if token.role is Role.HOOK:
        outcomes.finish(draft, token, StepState.SUCCEEDED)
        return
    output = draft.values(token.id).get(OUTPUT, NULL)
    # A work node's output was checked on arrival.
    schema = node.schema if node.work is None else ""
    if schema and (why := schemas.violation(schema, output, Scope(draft, token).charge)) is not None:
        raise Blocked("InvalidOutput", f"the output does not match its schema: {why}")
    if not _check(draft, token, node):
        return
    scope = Scope(draft, token)
    merged = fields_of(output) if node.merge else {}
    scope.extra = dict(merged)
    variables = scope.assignments(node.outputs) if node.outputs else merged
    message, message_bytes = None, 0
    if (publish := node.publish) is not None:
        name, key = scope.name(publish.name, "message name"), scope.name(publish.key, "correlation key")
        message = PublishMessage(name, key, scope.json(publish.payload, "payload"), publish.ttl_ms, publish.signal)
        _require_readable(draft, message.payload, None)
        message_bytes = size(encode_part(message))
        waiting = [len(effect.payload) for effect in draft.outbox.values() if isinstance(effect, PublishMessage)]
        draft.cost += len(waiting) // 8
        if len(waiting) >= limits.TOKENS_MAX or sum(waiting) > limits.RUN_BYTES_MAX:
            raise Blocked("TooManyMessages", "the run publishes messages faster than they are delivered", incident=True)
    # As in Camunda 8, the output mappings of an item are local to it, for `Each.collect` to read.
    local = bool(node.outputs) and node.merge and node.each is not None
    owner = token.parent if node.outputs and not local else token.id
    assign(draft, owner, variables, local=local, other_bytes=message_bytes)
    if message is not None:
        draft.send(message)
        draft.written_bytes += message_bytes
    draft.put(token.id, OUTPUT, output)
    draft.update(token, stage=Stage.LEAVE, failure=None)


def _check(draft: RunDraft, token: Token, node: Node) -> bool:
    """Evaluates the node's checks and records the results. Returns False, and fails the step, if one has failed."""
    if not node.checks:
        return True
    scope, first = Scope(draft, token), PREVIOUS + node.id not in draft.values(ROOT_TOKEN)
    results: dict[str, list[str]] = {"passed": [], "warned": [], "failed": []}
    causes = []
    for check in node.checks:
        try:
            passed = (check.needs_previous and first) or scope.holds(check.test, check.name)
        except Blocked as cause:  # the field that it tests may be what is missing
            if cause.incident:
                raise
            passed = False
            causes.append(cause.failure.message)
        results["passed" if passed else "warned" if check.warn else "failed"].append(check.name)
    draft.record(Type.CHECKS_EVALUATED, token, **{name: encode(names) for name, names in results.items()})
    draft.put(token.id, hooks.CHECKS, encode(results))
    draft.set_header(warnings=draft.header.warnings + len(results["warned"]))
    if results["failed"]:
        message = "; ".join([f"failed checks: {', '.join(results['failed'])}", *causes])
        # Resolving the incident reruns the step, since the same output would fail again.
        outcomes.give_up(draft, draft.update(token, stage=Stage.ATTEMPT), Failure("CheckFailed", message))
    return not results["failed"]


def _leave(draft: RunDraft, token: Token) -> None:
    """Ends a token, and starts tokens on the edges that it takes. A token without an output was skipped, or has a
    failure that its scope tolerates."""
    node, output = draft.node(token), draft.values(token.id).get(OUTPUT)
    state = StepState.SUCCEEDED if output else StepState.FAILED if token.failure else StepState.SKIPPED
    if token.role is Role.ITEM:
        repetition.leave(draft, token, state)
        return
    if output and outcomes.keeps_result(draft, token):
        draft.require_room([(token.parent, STEP_OUTPUT + node.id, output)])
    outcomes.keep_result(draft, token, state, output, token.failure)  # conditions may read it
    taken = _taken(draft, token, node)
    draft.require_tokens(len(taken) - 1)
    if state is StepState.SUCCEEDED:
        compensation.note_completion(draft, token)
    for position in taken:
        target = draft.graph.nodes[node.edges[position].to]
        if target.join is Join.ANY:
            draft.spawn(target.id, token.parent)
        else:
            draft.spawn(target.id, token.parent, stage=Stage.JOIN, via=edge_key(node, position))
    if node.terminate and state is StepState.SUCCEEDED:
        for other in draft.steps_in(token.parent):
            if other.id != token.id:
                outcomes.discard(draft, other, StepState.CANCELLED)
        outcomes.discard(draft, token, state)
        outcomes.close_if_empty(draft, draft.tokens[token.parent])
    else:
        outcomes.finish(draft, token, state, token.failure)


def _taken(draft: RunDraft, token: Token, node: Node) -> list[int]:
    """Returns the positions of the edges that the token takes. Raises Blocked if it needs one and none holds."""
    taken: list[int] = []
    for position, edge in enumerate(node.edges):
        if edge.default or (taken and node.split is not Split.ALL):
            continue
        if edge.when is None or Scope(draft, token).holds(edge.when, f"the condition of {edge.id or edge.to}"):
            taken.append(position)
    taken = taken or [position for position, edge in enumerate(node.edges) if edge.default]
    if node.needs_edge and not taken:
        raise Blocked("NoEdgeTaken", "no condition holds, and there is no default")
    return taken


_STAGES: Final[Mapping[Stage, Callable[[RunDraft, Token], None]]] = {
    Stage.JOIN: _join,
    Stage.ENTER: _enter,
    Stage.REPEAT: repetition.repeat,
    Stage.BEGIN: _begin,
    Stage.ATTEMPT: _attempt,
    Stage.CLOSE: _close,
    Stage.COMPLETE: _complete,
    Stage.LEAVE: _leave,
}
