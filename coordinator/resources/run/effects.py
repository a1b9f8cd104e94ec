"""Carries out what runs ask of other runs. One transaction does an effect and removes it from the outbox."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from cloudless.coordinator.resources.run import starts
from cloudless.coordinator.resources.run.transaction import Transaction
from cloudless.core.workflow import events, json_values, limits
from cloudless.core.workflow.run import (
    OUTPUT,
    ROOT_TOKEN,
    CancelChild,
    Failure,
    NotifyParent,
    Parent,
    Phase,
    PublishMessage,
    Run,
    StartChild,
    Status,
    Token,
    ancestry,
    output_of,
    task_input,
)
from cloudless.errors import CloudlessError, InvalidArgument, ResourceExhausted
from cloudless.resources.workflow.bpmn.names import workflow_name

# Publishes a message of a run. It raises ResourceExhausted if the message must stay in the outbox for now.
Publisher: TypeAlias = Callable[[Transaction, Run, PublishMessage], None]


def deliver(transaction: Transaction, namespace: str, run_id: int, publish: Publisher) -> None:
    """Does the run's effects in order, until the transaction is full."""
    while (run := transaction.run(namespace, run_id)) is not None and run.outbox and not transaction.full:
        number, effect = next(iter(run.outbox.items()))
        child = 0
        if isinstance(effect, StartChild):
            child = _start_child(transaction, run, effect)
        elif isinstance(effect, CancelChild):
            _cancel_child(transaction, namespace, effect.run)
        elif isinstance(effect, NotifyParent):
            _notify_parent(transaction, run)
        elif transaction.writes:
            return  # a refusal of the message must not undo the other effects
        else:
            publish(transaction, run, effect)
        transaction.send(namespace, run_id, events.EffectDone(number, child))


def _calling(run: Run | None, token_id: int, attempt: int) -> Token | None:
    token = None if run is None else run.tokens.get(token_id)
    return token if token is not None and (token.status, token.attempt) == (Status.RUNNING, attempt) else None


def _start_child(transaction: Transaction, run: Run, effect: StartChild) -> int:
    origin, token = run.header.origin, _calling(run, effect.token, effect.attempt)
    if token is None:
        return 0
    graph, above = transaction.graph(run), origin.parent or Parent(0, 0, 0, depth=0)
    catches = (catch for each in ancestry(run.tokens, token.id) for catch in graph.nodes[run.tokens[each].node].catches)
    caught = tuple(sorted({*above.caught, *(code for catch in catches for code in catch.codes)}))
    try:
        if above.depth >= limits.CALL_DEPTH_MAX:
            raise ResourceExhausted(f"calls are nested more than {limits.CALL_DEPTH_MAX} deep", reason="CallTooDeep")
        if transaction.batch.live_runs >= limits.LIVE_RUNS_MAX * 9 // 10:  # recursion must leave room for other runs
            raise ResourceExhausted("the fabric has too many live runs to start a called one", reason="TooManyRuns")
        request = starts.StartRequest(
            origin.namespace,
            workflow_name(token.task_type) if graph.nodes[token.node].element == "callActivity" else token.task_type,
            json_values.canonical(task_input(run, token), "the input of the called workflow"),
            actor=origin.actor,
            cause="call",
            date_ms=origin.date_ms,
            parent=Parent(run.id, token.id, token.attempt, above.depth + 1, caught),
            traceparent=origin.traceparent,
        )
        return starts.start(transaction, request).id
    except CloudlessError as error:
        transaction.send(origin.namespace, run.id, _refused(token, error))
        return 0


def _refused(token: Token, error: CloudlessError) -> events.Fail:
    limit = isinstance(error, ResourceExhausted) or error.reason in ("ValueTooLarge", "ValueTooDeep")
    return events.Fail(token.id, token.attempt, Failure(error.reason, error.message), incident=limit)


def _cancel_child(transaction: Transaction, namespace: str, run_id: int) -> None:
    child = transaction.run(namespace, run_id)
    if child is not None and not child.header.phase.finished:
        transaction.send(namespace, run_id, events.Cancel("the step that called it has ended"))


def _notify_parent(transaction: Transaction, run: Run) -> None:
    header, namespace, parent = run.header, run.header.origin.namespace, run.header.origin.parent
    assert parent is not None
    token = _calling(transaction.run(namespace, parent.run), parent.token, parent.attempt)
    if token is None or not header.phase.finished:  # the latter after a rerun, which notifies when it ends
        return
    event: events.Event
    if header.phase is Phase.SUCCEEDED:
        try:
            output = json_values.canonical(output_of(run), "the output of the called workflow")
            event = events.Complete(token.id, token.attempt, output)
        except InvalidArgument as error:
            event = _refused(token, error)
    else:
        cause = header.failure or Failure(header.phase.value)
        failure = Failure(cause.code, f"run {run.id}: {cause.message or header.phase}", cause.business)
        event = events.Fail(token.id, token.attempt, failure, payload=run.value(ROOT_TOKEN, OUTPUT) or json_values.NULL)
    transaction.send(namespace, parent.run, event)
