"""Moves a run to another version of its workflow. Steps correspond by their ids.

A step that has finished keeps its result, even if its definition has changed. The run is refused, and stays as it was,
if the new version has no place for a live step, or if a kept result could not have come about in it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from cloudless.errors import FailedPrecondition
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import ROOT, Executor, Graph, Node, Split
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    INPUT,
    ROOT_TOKEN,
    STEP_OUTPUT,
    STEP_STATE,
    VARIABLE,
    Role,
    Stage,
    Status,
    StepState,
    Token,
)
from cloudless.workflow.engine.payloads import inputs
from cloudless.workflow.engine.tokens import event_subprocesses, items, joins, moves, outcomes
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope, assign
from cloudless.workflow.engine.transitions import handlers, interventions
from cloudless.workflow.engine.values import json_values, schemas

_NEW_RUN: Final = "start a new run"
_END_IT: Final = "wait until it has ended, or cancel the run and rerun it with --latest"


def migrate(draft: RunDraft, event: events.Migrate) -> None:
    """Checks the run and moves it to the new version, with any rerun; raises if it does not fit."""
    source, before = event.source, list(draft.tokens.values())
    _check_run(draft, event)
    for token in before:
        _check_token(draft, source, token)
    draft.record(Type.RUN_MIGRATED, source=str(draft.origin.generation), target=str(event.generation))
    draft.origin = replace(draft.origin, version=event.version, generation=event.generation)
    draft.set_header(origin=draft.origin)
    _update_input(draft, source)
    for owner, scope in _scopes(draft):
        _forget_removed(draft, source, owner, scope)
    if event.rerun is not None:
        interventions.rerun(draft, event.rerun, migrated=True)
    for owner, scope in _scopes(draft):
        _check_results(draft, source, owner, scope)
    _update_variables(draft, source)
    for token in before:
        if token.id in draft.tokens:
            _continue(draft, event, draft.tokens[token.id])
    if draft.written_bytes > limits.CHANGE_BYTES_MAX:
        raise _misfit("too many of its live steps would change at once", _END_IT)


def _misfit(why: str, remedy: str) -> FailedPrecondition:
    """Returns the error that says why the run does not fit the new version."""
    return FailedPrecondition(f"the run does not fit the new version: {why}", reason="DoesNotFit", remedy=remedy)


def _shape(node: Node) -> tuple[object, ...]:
    """Returns the traits of a node that its tokens and its result rely on."""
    wait = node.wait and (node.wait.timer is None, node.host, node.interrupting)
    race = node.split is Split.RACE and node.targets
    scope = node.scope, node.dag, node.keeps_steps, node.opens_scope, node.compensates is None
    return node.kind, node.element, node.work and node.work.executor, not node.each, not node.loop, wait, race, scope


def _check_run(draft: RunDraft, event: events.Migrate) -> None:
    """Raises if the run has ended without a rerun, is exiting, or its order or start step differs."""
    if draft.header.phase.finished and event.rerun is None:
        raise FailedPrecondition(f"run {draft.origin.id} has ended: {draft.header.phase}", reason="RunFinished")
    interventions.require_no_exit(draft)
    if _shape(draft.graph.root) != _shape(event.source.root):
        raise _misfit("its steps are ordered in another way", _NEW_RUN)
    starts = [draft.graph.nodes.get(node_id) for node_id in draft.origin.at]
    if any(node is None or node.hidden or node.scope != ROOT for node in starts):
        raise _misfit("the step at which it began is gone", _NEW_RUN)


def _check_token(draft: RunDraft, source: Graph, token: Token) -> None:
    """Raises if the token's step is gone, or has another type, notification or branches to join."""
    old, node = source.nodes[token.node], draft.graph.nodes.get(token.node)
    if token.role is Role.HOOK and node != old:  # its old input must not meet new secrets
        raise _misfit("it is sending a notification that has changed", "try again in a few minutes")
    if node is None or _shape(node) != _shape(old):
        raise _misfit(f"step {token.node} is under way, and {'has another type' if node else 'is gone'}", _END_IT)
    same_branches = node.join is old.join and draft.graph.incoming.get(node.id) == source.incoming.get(node.id)
    if token.stage is Stage.JOIN and not same_branches:
        raise _misfit(f"step {node.id} waits for branches that have changed", _END_IT)


def _update_input(draft: RunDraft, source: Graph) -> None:
    """Adds the new version's defaults to the run's input, and checks it against a changed schema."""
    schema, defaults = draft.graph.root.schema, draft.graph.definition.input_defaults
    given = inputs.with_defaults(draft.values(ROOT_TOKEN)[INPUT], defaults=defaults)
    if schema not in ("", source.root.schema) and schemas.violation(schema, given):
        raise _misfit("its input does not match inputSchema", _NEW_RUN)
    draft.put(ROOT_TOKEN, INPUT, given)


def _scopes(draft: RunDraft) -> Iterator[tuple[int, str]]:
    """Yields the tokens that hold the results of steps, with their nodes."""
    yield ROOT_TOKEN, ROOT
    for token in draft.tokens.values():
        if token.id != ROOT_TOKEN and token.role is not Role.BODY and draft.node(token).keeps_steps:
            yield token.id, token.node


def _forget_removed(draft: RunDraft, source: Graph, owner: int, scope: str) -> None:
    """Drops the stored results of removed steps, and the item progress of changed ones."""
    for old in source.members.get(scope, ()):
        node = draft.graph.nodes.get(old.id)
        if node is None or node.scope != scope:
            moves.forget_steps(draft, owner, [old])
        if node is None or _shape(node) != _shape(old):
            items.plan_rerun(draft, old.id, resumes=False)


def _check_results(draft: RunDraft, source: Graph, owner: int, scope: str) -> None:
    """Raises an error if a begun or succeeded step conflicts with its new needs, type or schema."""
    values = draft.values(owner)
    for node in draft.graph.members.get(scope, ()):
        old, state, why = source.nodes.get(node.id), values.get(STEP_STATE + node.id), ""
        if old is None or state not in (StepState.SUCCEEDED, StepState.RUNNING):
            continue
        added = sorted(set(node.needs) - set(old.needs))
        needed = [values.get(STEP_STATE + need) for need in node.needs]
        if added and joins.triggered(node.trigger, needed) is not StepState.RUNNING:
            why = f"has begun without {added[0]}, which it now needs"
        elif state == StepState.SUCCEEDED and _shape(node) != _shape(old):
            why = "has succeeded, and now has another type"
        elif state == StepState.SUCCEEDED and node.schema not in ("", old.schema):
            why = "" if _matches(node, values.get(STEP_OUTPUT + node.id)) else "has an output that its schema refuses"
        if why:
            top = next(outer.id for outer in (node, *draft.graph.scopes_of(node)) if outer.scope == ROOT)
            raise _misfit(f"step {node.id} {why}", f"rerun it with --latest --from {top}")


def _matches(node: Node, output: str | None) -> bool:
    """Returns whether a kept output, or each item's output of a fan-out, matches the node's schema."""
    value = json_values.decode(output or json_values.NULL)
    outputs = [item for item in value if item is not None] if node.each and isinstance(value, list) else [value]
    return not any(schemas.violation(node.schema, json_values.encode(item)) for item in outputs)


def _update_variables(draft: RunDraft, source: Graph) -> None:
    """Gives each variable its new initial value, unless the run has assigned another."""
    root = draft.tokens[ROOT_TOKEN]
    if draft.graph.root.inputs == source.root.inputs or root.stage in (Stage.ENTER, Stage.BEGIN):
        return
    try:
        old = Scope(draft, root).assignments(source.root.inputs)
    except Blocked:  # this may be what the new version fixes
        old = {}
    initial = {name: json_values.encode(value) for name, value in old.items()}
    try:
        new, values = Scope(draft, root).assignments(draft.graph.root.inputs), draft.values(ROOT_TOKEN)
        wanted = {
            name: value for name, value in new.items() if values.get(VARIABLE + name) in (None, initial.get(name))
        }
        assign(draft, ROOT_TOKEN, wanted, local=True)
    except Blocked as cause:
        raise _misfit(cause.failure.message, "correct spec.vars") from None


def _continue(draft: RunDraft, event: events.Migrate, token: Token) -> None:
    """Starts what the new version adds around a live token."""
    node, old = draft.node(token), event.source.nodes[token.node]
    if token.survivors and (node.work != old.work or node.id in event.changed_jobs):
        token = draft.update(token, survivors=())
    _arm_new_events(draft, event.source, token)
    if token.visit and node.retry.max_retries != old.retry.max_retries:
        token = draft.update(token, retries=max(token.retries + node.retry.max_retries - old.retry.max_retries, 0))
    closing = (token.status, token.stage) == (Status.READY, Stage.CLOSE)
    if node.dag and token.role is not Role.BODY and (token.status is Status.OPEN or closing):
        failure = interventions.remaining_failure(draft, token)
        token = draft.update(token, status=Status.OPEN, stage=Stage.ATTEMPT, failure=failure)
        outcomes.start_triggered(draft, token, draft.graph.members[node.id])
        outcomes.close_if_empty(draft, token)
    elif token.status is Status.POOLED and node.pool != old.pool:
        draft.update(token, status=Status.READY)
    elif (node.work != old.work or node.id in event.changed_jobs) and _restarts(node, token):
        handlers.lose(draft, events.Lose(token.id, token.attempt, "the new version has changed the step"))


def _arm_new_events(draft: RunDraft, source: Graph, token: Token) -> None:
    """Arms the events that the new version adds around a token. One that the old had too is armed, or has fired."""
    watched = list(event_subprocesses.listening(draft, token))
    if token.role in (Role.STEP, Role.BODY) and token.stage in (Stage.BEGIN, Stage.ATTEMPT, Stage.REPEAT):
        watched += draft.graph.boundaries.get(token.node, ())
    for node in watched:
        old = source.nodes.get(node.id)
        if node.wait is not None and (old is None or _shape(old) != _shape(node)):
            draft.spawn(node.id, token.id, role=Role.WATCH, stage=Stage.ATTEMPT)


def _restarts(node: Node, token: Token) -> bool:
    """Returns whether a changed task must start again: a queued one, or a running job or built-in task, which is made
    from both the token's input and the version. What a worker, a user or a called run has got stays with them."""
    ours = node.work is not None and node.work.executor in (Executor.JOB, Executor.BATCH, Executor.BUILTIN)
    return token.status is Status.QUEUED or (token.status is Status.RUNNING and ours)
