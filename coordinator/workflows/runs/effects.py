"""Carries out what runs ask of other runs. One transaction does an effect and removes it from the outbox."""

from collections.abc import Callable

from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import CloudlessError
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import CancelChild, NotifyParent, PublishMessage, Run, StartChild
from cloudless.workflow.engine.tokens import calls

# Publishes a message of a run. It raises ResourceExhausted if the message must stay in the outbox for now.
type Publisher = Callable[[Transaction, Run, PublishMessage], None]


def deliver(transaction: Transaction, namespace: str, run_id: int, publish: Publisher) -> None:
    """Carries out the run's effects in order, until the transaction is full."""
    while (run := transaction.run(namespace, run_id)) is not None and run.outbox and not transaction.full:
        number, effect = next(iter(run.outbox.items()))
        child = 0
        if isinstance(effect, StartChild):
            child = _start_child(transaction, run, effect)
        elif isinstance(effect, CancelChild):
            _cancel_child(transaction, namespace, effect.run)
        elif isinstance(effect, NotifyParent):
            _notify_parent(transaction, run, effect)
        elif transaction.writes:
            return  # a refusal of the message must not undo the other effects
        else:
            publish(transaction, run, effect)
        transaction.send(namespace, run_id, events.EffectDone(number, child))


def _start_child(transaction: Transaction, run: Run, effect: StartChild) -> int:
    """Starts the called run and returns its id. Returns 0 if the caller has ended, or the start was refused and the
    step told."""
    origin, token = run.header.origin, calls.calling(run, effect.token, effect.attempt)
    if token is None:
        return 0
    graph = transaction.graph(run)
    try:
        parent = calls.parent_of(graph, run, token)
        request = starts.StartRequest(
            origin.namespace,
            workflow_name(token.task_type) if graph.nodes[token.node].element == "callActivity" else token.task_type,
            calls.input_of(run, token),
            actor=origin.actor,
            cause="call",
            date_ms=origin.date_ms,
            utc_offset_ms=origin.utc_offset_ms,
            interval_ms=origin.interval_ms,
            parent=parent,
            traceparent=origin.traceparent,
        )
        return starts.start(transaction, request).id
    except CloudlessError as error:
        transaction.send(origin.namespace, run.id, calls.refusal(token, error))
        return 0


def _cancel_child(transaction: Transaction, namespace: str, run_id: int) -> None:
    """Sends a cancellation to the child run, unless it is gone or has finished."""
    child = transaction.run(namespace, run_id)
    if child is not None and not child.header.phase.finished:
        transaction.send(namespace, run_id, events.Cancel("the step that called it has ended"))


def _notify_parent(transaction: Transaction, run: Run, effect: NotifyParent) -> None:
    """Sends the child's notice to its parent run, if the calling attempt still waits for it."""
    namespace, parent = run.header.origin.namespace, run.header.origin.parent
    assert parent is not None
    token = calls.calling(transaction.run(namespace, parent.run), parent.token, parent.attempt)
    if token is not None and (event := calls.notice(run, token, effect)) is not None:
        transaction.send(namespace, parent.run, event)
