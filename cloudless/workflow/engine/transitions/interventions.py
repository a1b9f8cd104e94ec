"""Applies what operators do to a run: cancel it, resolve an incident, set variables, move tokens, rerun steps."""

from __future__ import annotations

from collections.abc import Sequence

from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import dag_files, events
from cloudless.workflow.engine.model.graph import ROOT, Node, OnError
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    ABANDONED,
    MARKED,
    OUTPUT,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_STATE,
    Failure,
    Phase,
    Role,
    Stage,
    Status,
    StepState,
    Token,
    ancestry,
)
from cloudless.workflow.engine.tokens import branches, event_subprocesses, items, moves, outcomes
from cloudless.workflow.engine.tokens.branches import Branch
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import assign, fields_of
from cloudless.workflow.engine.transitions import marking
from cloudless.workflow.engine.transitions.handlers import token_of
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.values.json_values import encode

_PARTS = (Role.WATCH, Role.ITEM)  # of their parent's step


def cancel(draft: RunDraft, event: events.Cancel) -> None:
    """Ends or marks the run with the event's phase; ignored if it has that phase or is ending."""
    tears_down = MARKED in draft.values(ROOT_TOKEN)
    if draft.header.phase is event.phase or ((draft.header.ending or tears_down) and not event.stops_exit):
        return
    _require_unfinished(draft)
    reason = event.reason[: limits.MESSAGE_CHARS_MAX]
    failure = None if event.phase is Phase.SUCCEEDED else Failure("Cancelled", reason)
    if marking.applies(draft):
        # A second cancellation stops the teardowns too. A second mark does not, as in Airflow.
        marking.mark(draft, event.phase, failure, with_teardowns=not tears_down or event.phase is not Phase.CANCELLED)
    else:
        outcomes.end_run(draft, event.phase, failure)


def _require_unfinished(draft: RunDraft) -> None:
    if draft.header.phase.finished:
        raise FailedPrecondition(f"run {draft.origin.id} has ended: {draft.header.phase}", reason="RunFinished")


def require_no_exit(draft: RunDraft) -> None:
    """Raises FailedPrecondition if the run is executing its onExit steps."""
    if draft.header.ending is not None:
        raise FailedPrecondition(
            f"run {draft.origin.id} is running its onExit steps", reason="RunNotRunning", remedy="wait, or cancel them"
        )


def _require_started(draft: RunDraft) -> None:
    """Raises FailedPrecondition if the run is exiting, or has a root token that is not open."""
    require_no_exit(draft)
    root = draft.tokens.get(ROOT_TOKEN)
    if root is not None and root.status is not Status.OPEN:
        raise FailedPrecondition(f"run {draft.origin.id} is {root.status}, not running steps", reason="RunNotRunning")


def resolve(draft: RunDraft, event: events.Resolve) -> None:
    """Resolves a token's incident by retrying, skipping or failing its step."""
    token = token_of(draft, event.token)
    if token.status is not Status.INCIDENT or token.failure is None:
        raise FailedPrecondition(f"step {token.node} has no incident", reason="NoIncident")
    failure = token.failure
    draft.record(Type.INCIDENT_RESOLVED, token, action=encode(event.action), incident=str(token.incident))
    draft.steps = draft.history_bytes = 0
    # In the last stage, the failure of a token without an output decides whether it counts as failed.
    token = draft.update(token, status=Status.READY, incident=0, losses=0, failure=None, survivors=())
    if event.action == "retry":
        # A boundary event has raised the error, or a result that failed its check has disarmed them all.
        if token.role in (Role.STEP, Role.BODY) and token.stage in (Stage.ATTEMPT, Stage.REPEAT):
            moves.arm_boundaries(draft, token, every=token.settled == token.attempt > 0)
        return
    if token.role is Role.WATCH and event.action == "skip":
        draft.remove(token)
        if not draft.node(token).host and not draft.children(token.parent):  # the last branch of a race
            outcomes.finish(draft, draft.tokens[token.parent], StepState.SKIPPED)
    elif event.action == "fail" or token.id == ROOT_TOKEN:
        if token.role is Role.ITEM:  # its body fails with it, instead of asking the operator again
            outcomes.discard(draft, token, StepState.FAILED, failure)
        outcomes.propagate(draft, draft.tokens[token.parent] if token.role in _PARTS else token, failure)
    elif token.stage is Stage.LEAVE and (token.role is Role.ITEM or draft.node(token).edges):
        outcomes.finish(draft, token, StepState.SKIPPED)  # its conditions are what failed
    else:
        draft.put(token.id, OUTPUT, None)
        draft.update(outcomes.stop_attempt(draft, token), stage=Stage.LEAVE)


def set_variables(draft: RunDraft, event: events.SetVariables) -> None:
    """Assigns a JSON object's fields as variables in a token's scope, and records their names."""
    if not event.variables.startswith("{"):
        raise InvalidArgument("the variables must be a JSON object", reason="InvalidVariables")
    if event.token != ROOT_TOKEN and token_of(draft, event.token).role is Role.HOOK:
        raise FailedPrecondition("a notification has no variables", reason="NotAStep")
    variables = fields_of(event.variables)
    try:
        assign(draft, event.token, variables, local=event.local)
    except Blocked as cause:
        error = ResourceExhausted if cause.incident else InvalidArgument
        raise error(cause.failure.message, reason=cause.failure.code) from None
    draft.record(Type.VARIABLES_SET, draft.tokens.get(event.token), names=encode(sorted(variables)[:100]))


def _node(draft: RunDraft, node_id: str) -> Node:
    """Returns the step with this id; raises NotFound if it is missing, hidden, the root or an exit."""
    node = draft.graph.nodes.get(node_id)
    if node is None or node.hidden or node.id == ROOT or draft.graph.is_exit(node):
        raise NotFound(f"the run's workflow has no step {node_id[:60]!r}", reason="StepNotFound")
    return node


def move(draft: RunDraft, event: events.Move) -> None:
    """Starts tokens at the given steps and cancels the given tokens, as an operator requested."""
    _require_unfinished(draft)
    _require_started(draft)
    cancelled = [token_of(draft, token_id) for token_id in event.cancel]
    started = [_node(draft, node_id) for node_id in event.start]
    if draft.live_tokens + len(started) > limits.TOKENS_MAX + len(cancelled):
        raise ResourceExhausted(f"a run can have {limits.TOKENS_MAX} live tokens", reason="TooManyTokens")
    if any(token.id == ROOT_TOKEN or token.role in (Role.WATCH, Role.HOOK) for token in cancelled):
        raise InvalidArgument("only the token of a step can be cancelled", reason="NotAStep")
    if any(draft.graph.nodes[node.scope].dag or node.host for node in started):
        raise FailedPrecondition(
            "a token cannot start at a boundary event, or at a step that is ordered by `needs`",
            reason="NotMovable",
            remedy="for a step with `needs`, rerun from it",
        )
    draft.record(Type.RUN_MOVED, cancelled=encode(list(event.cancel)), started=encode(list(event.start)))
    for node in started:
        scope = _scope_for(draft, node, event.scope)
        if set(ancestry(draft.tokens, scope.id)) & set(event.cancel):
            raise InvalidArgument(f"{node.id} would start in a scope that is cancelled", reason="NotMovable")
        draft.spawn(node.id, scope.id)
    for token in cancelled:
        if token.id in draft.tokens:
            _cancel_upwards(draft, draft.tokens[token.id])


def _scope_for(draft: RunDraft, node: Node, chosen: int) -> Token:
    """Returns the token of the node's scope, and opens one if there is none."""
    scope = draft.graph.nodes[node.scope]
    found = [
        token
        for token in draft.tokens.values()
        if (token.node, token.status) == (scope.id, Status.OPEN) and token.role is not Role.BODY
        if not chosen or scope.id == ROOT or chosen in ancestry(draft.tokens, token.id)
    ]
    if len(found) == 1:
        return found[0]
    if found or scope.each or scope.loop or draft.graph.nodes[scope.scope].dag:
        raise FailedPrecondition(
            f"{node.id} is inside {scope.id}, which has {len(found)} tokens",
            reason="AmbiguousScope",
            remedy="name the token of the scope",
        )
    token = draft.spawn(scope.id, _scope_for(draft, scope, chosen).id, status=Status.OPEN, stage=Stage.ATTEMPT)
    moves.arm_boundaries(draft, token)
    event_subprocesses.arm(draft, token)
    return moves.visit(draft, draft.update(token, attempt=1, attempt_ms=draft.now_ms))


def _cancel_upwards(draft: RunDraft, token: Token) -> None:
    """Cancels a token, and each scope around it that thereby loses its last token."""
    parent = draft.tokens[token.parent]
    if token.role is not Role.ITEM and draft.node(parent).dag:
        draft.update(parent, failure=parent.failure or Failure("Cancelled", "the step was cancelled", node=token.node))
    if token.role is Role.ITEM or draft.node(parent).dag or len(draft.steps_in(parent.id)) > 1:
        outcomes.finish(draft, token, StepState.CANCELLED)
    elif parent.id == ROOT_TOKEN:
        outcomes.end_run(draft, Phase.CANCELLED, Failure("Cancelled", "its last token was cancelled"))
    else:
        _cancel_upwards(draft, parent)


def rerun(draft: RunDraft, event: events.Rerun, *, migrated: bool = False) -> None:
    """Runs top-level steps again in the same run. `migrated`: the new version may lack the step that failed."""
    root = draft.graph.root
    _require_started(draft)
    nodes = [_node(draft, node_id) for node_id in dict.fromkeys(event.nodes)]
    if nested := [node.id for node in nodes if node.scope != ROOT or node.host]:
        raise InvalidArgument(f"{nested[0]} is not a top-level step", reason="NotTopLevel", remedy="name its scope")
    if draft.hidden_entry or not (draft.header.started_ms or marking.applies(draft)):
        raise FailedPrecondition("this run has no steps to repeat", reason="NothingToRerun", remedy="start a new run")
    if not root.dag and not draft.header.phase.finished:
        raise FailedPrecondition(
            "the run has not ended", reason="RunNotFinished", remedy="cancel it, or move its token"
        )
    stopped = branches.take_stopped(draft)
    starts = [Branch(node.id) for node in nodes] or _unsuccessful(draft, stopped)
    nodes = [draft.graph.nodes[node_id] for node_id in dict.fromkeys(start.node for start in starts)]
    if not nodes and not _exit_failed(draft) and not (migrated and root.dag and draft.header.failure):
        raise FailedPrecondition(
            "no step of the run failed", reason="NothingToRerun", remedy="name a step to start from, with --from"
        )
    if root.dag and event.downstream:
        nodes = _with_downstream(draft, nodes)
    token = draft.tokens.get(ROOT_TOKEN) or _revive(draft)
    draft.put(ROOT_TOKEN, MARKED, None)
    draft.steps = draft.history_bytes = 0
    ids = {node.id for node in nodes}
    for live in draft.steps_in(ROOT_TOKEN):
        if live.node in ids:
            outcomes.discard(draft, live, StepState.CANCELLED)
    draft.record(Type.RUN_RERUN, nodes=encode([node.id for node in nodes]))
    moves.forget_steps(draft, ROOT_TOKEN, nodes)
    for node in nodes:  # after a step that runs again, the items may have other inputs
        items.plan_rerun(draft, node.id, resumes=(event.keep_items or not event.nodes) and ids.isdisjoint(node.needs))
    if token.status is Status.READY:
        return  # the root starts its steps when it opens
    if root.dag:
        outcomes.start_triggered(draft, token, draft.graph.members[ROOT])
        outcomes.close_if_empty(draft, draft.update(token, failure=remaining_failure(draft, token)))
    else:
        for start in starts:
            draft.spawn(start.node, ROOT_TOKEN, stage=Stage.JOIN if start.via else Stage.ENTER, via=start.via)
        event_subprocesses.arm(draft, token)
        outcomes.close_if_empty(draft, token)


def _exit_failed(draft: RunDraft) -> bool:
    """Returns whether only the exit steps have failed the run. They run again at each end."""
    failed = draft.graph.nodes.get(draft.header.failure.node) if draft.header.failure else None
    return failed is not None and draft.graph.is_exit(failed)


def _unsuccessful(draft: RunDraft, stopped: Sequence[Branch]) -> list[Branch]:
    """Returns where a rerun starts by default: at the steps that failed or did not finish."""
    graph, failure = draft.graph, draft.header.failure
    if graph.root.dag:
        settled = (StepState.SUCCEEDED, StepState.SKIPPED, StepState.RUNNING)
        states = {node.id: draft.values(ROOT_TOKEN).get(STEP_STATE + node.id) for node in graph.members.get(ROOT, ())}
        pending = () if draft.header.phase.finished else (None,)
        abandoned = {name for name in states if ABANDONED + name in draft.values(ROOT_TOKEN)}
        return [
            Branch(name) for name, state in states.items() if state not in (*settled, *pending) or name in abandoned
        ]
    if failure is None or _exit_failed(draft):
        return []
    found = [_resumed(draft, branch) for branch in stopped]
    if failure.node and (failed := _resumed(draft, Branch(failure.node))) not in found:
        found.insert(0, failed)
    return found


def _resumed(draft: RunDraft, branch: Branch) -> Branch:
    """Returns the top-level place at which a branch goes on, also in a new version."""
    graph = draft.graph
    node = graph.nodes.get(branch.node)
    if node is None or (branch.via and (node.scope != ROOT or branch.via not in graph.incoming.get(node.id, ()))):
        change = "joins other branches in" if node else "is gone from"
        raise FailedPrecondition(
            f"the run stopped at step {branch.node}, which {change} the new version",
            reason="NothingToRerun",
            remedy="name the steps to start from, with --from",
        )
    node = graph.nodes[node.host] if node.host else node
    return Branch(next(outer.id for outer in (node, *graph.scopes_of(node)) if outer.scope == ROOT), branch.via)


def _with_downstream(draft: RunDraft, nodes: Sequence[Node]) -> list[Node]:
    """Returns the nodes with all that depend on them, and their surrounding setups and teardowns."""
    found, todo = {node.id: node for node in nodes}, list(nodes)
    while todo:
        new = [dependent for dependent in draft.graph.dependents.get(todo.pop().id, ()) if dependent.id not in found]
        found |= {dependent.id: dependent for dependent in new}
        todo += new
    found |= {node_id: draft.graph.nodes[node_id] for node_id in sorted(dag_files.surrounding(draft.graph, found))}
    return list(found.values())


def _revive(draft: RunDraft) -> Token:
    """Makes a finished run run again, and returns its new root token."""
    timeout_ms, now_ms = draft.graph.root.timeout_ms, draft.now_ms
    draft.set_header(phase=Phase.RUNNING, ended_ms=0, failure=None)
    draft.put(ROOT_TOKEN, OUTPUT, None)
    if not draft.header.started_ms:  # it was ended while it was queued
        draft.set_header(started_ms=now_ms)
        return draft.add(Token(ROOT_TOKEN, ROOT, since_ms=now_ms))
    root = Token(ROOT_TOKEN, ROOT, status=Status.OPEN, stage=Stage.ATTEMPT, attempt=1, attempt_ms=now_ms)
    token = moves.visit(draft, draft.add(root))
    return draft.update(token, deadline_ms=now_ms + timeout_ms if timeout_ms else 0)


def remaining_failure(draft: RunDraft, scope: Token) -> Failure | None:
    """Returns the failure of a step that is not rerun and still fails its scope, or None."""
    values = draft.values(scope.id)
    for node in draft.graph.members[scope.node]:
        state = values.get(STEP_STATE + node.id)
        if state == StepState.FAILED and node.on_error is not OnError.CONTINUE:
            error = json_values.decode(values[STEP_ERROR + node.id])
            return Failure(error["code"], error["message"], node=error["step"])
        if state == StepState.CANCELLED:
            return Failure("Cancelled", "the step was cancelled, and not run again", node=node.id)
    return None
