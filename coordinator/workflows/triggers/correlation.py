"""Hands the messages of one name and correlation key to runs, oldest first, by the rules of Camunda 8:

- A message reaches each workflow at most once: its oldest subscription, or else a new run if a start event names it.
- A message with a correlation key starts no run while another that this key started is unfinished. It waits, as long
  as it is buffered.
- A message starts only workflows that had the start event when it was published.
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version, successor
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.index import MESSAGE, SIGNAL, bucket_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.buffer import Topic
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.coordinator.workflows.triggers.records import KEY, Envelope, Receiver, Records
from cloudless.coordinator.workflows.triggers.signals import Broadcaster
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Status
from cloudless.workflow.engine.tokens.draft import Advanced

RETRY_MS: Final = 5000  # after a run has refused a message, for lack of room


class Correlation:
    """Delivers one topic's messages in a transaction. `refusal` is why a run or a workflow did not take a message, and
    `cut_short` means that the transaction was full."""

    def __init__(self, transaction: Transaction, catalog: Catalog, topic: Topic) -> None:
        self.refusal: CloudlessError | None = None
        self.cut_short = False
        self._transaction, self._catalog, self._topic = transaction, catalog, topic
        self._namespace, self._name, self._key = topic
        self._refusing: set[int] = set()
        self._subscriptions: dict[str, tuple[int, int]] | None = None

    def drain(self) -> None:
        """Offers each buffered message of the topic to its receivers, until the transaction is full."""
        transaction, namespace = self._transaction, self._namespace
        for number, indexed in self._catalog.buffer.of(self._topic):
            if self.cut_short:
                return
            if indexed.expires_ms <= transaction.now_ms or not self._is_wanted(indexed):
                continue
            if data := transaction.record(namespace, f"{records.MESSAGE}{number}"):
                before = records.decode(data, Envelope)
                after, _ = self.offer(before, transaction.peek(namespace, f"{records.PAYLOAD}{number}"))
                if after != before:
                    transaction.put_record(namespace, f"{records.MESSAGE}{number}", records.encode(after))

    def _is_wanted(self, envelope: Envelope) -> bool:
        """Returns whether a subscribed workflow has not taken the message, or it can start one."""
        subscribed = any(workflow not in envelope.taken for workflow in self._subscribed())
        return subscribed or any(self._startable(workflow) for workflow in envelope.starts)

    def offer(self, envelope: Envelope, payload: str) -> tuple[Envelope, list[Receiver]]:
        """Delivers a message to subscribers and start events. Returns it as it is afterwards, and its receivers. Raises
        ResourceExhausted if no run can start."""
        receivers: list[Receiver] = []
        taken, pending, refused = list(envelope.taken), list(envelope.starts), list(envelope.refused)
        while (workflow := next((name for name in self._subscribed() if name not in taken), None)) and self._room():
            if run_id := self._deliver(workflow, envelope, payload, report=workflow not in refused):
                receivers.append(Receiver(workflow, run_id))
                taken.append(workflow)
            elif workflow not in refused:
                refused.append(workflow)
        for workflow in envelope.starts:
            if workflow in taken:
                pending.remove(workflow)
            elif (current := self._startable(workflow)) is not None and self._room():
                pending.remove(workflow)
                if run_id := self._start(current, envelope, payload):
                    receivers.append(Receiver(workflow, run_id, started=True))
                    taken.append(workflow)
        return replace(envelope, taken=tuple(taken), starts=tuple(pending), refused=tuple(refused)), receivers

    def _room(self) -> bool:
        """Returns whether the transaction can take more work, and sets `cut_short` if not."""
        self.cut_short = self.cut_short or (self._transaction.writes and self._transaction.full)
        return not self.cut_short

    def _subscribed(self) -> dict[str, tuple[int, int]]:
        """Returns the run and the token of each workflow's oldest subscription."""
        if self._subscriptions is None:
            self._subscriptions = found = {}
            for workflow, run_id in self._candidates():
                if workflow not in found and run_id not in self._refusing:
                    run = self._transaction.run(self._namespace, run_id)
                    if run is not None and (token := self._waiting(self._transaction.graph(run), run)):
                        found[workflow] = run_id, token
        return self._subscriptions

    def _candidates(self) -> Iterator[tuple[str, int]]:
        """Yields the workflow and id of each run that may be waiting for this message."""
        members, transaction = self._catalog.index.members((MESSAGE, *self._topic)), self._transaction
        transaction.cost += len(members) // 4
        for namespace, run_id, _ in members:
            yield self._catalog.workflow_of(namespace, run_id), run_id
        # The index does not show what this entry has changed.
        for pending in (*(changed for changed, _ in transaction.batch.runs.values()), *transaction.runs.values()):
            if pending.version.namespace == self._namespace and self._waiting(graph_of(pending.version), pending.run):
                yield pending.version.name, pending.run.id

    def _waiting(self, graph: Graph, run: Run) -> int:
        """Returns the id of the run's token that waits for this topic, or 0."""
        waiting = (token for token in run.tokens.values() if token.status is Status.WAITING)
        bucket = (MESSAGE, *self._topic)
        return next((token.id for token in waiting if bucket_of(graph, self._namespace, token) == bucket), 0)

    def _deliver(self, workflow: str, envelope: Envelope, payload: str, *, report: bool) -> int:
        """Sends the message to the workflow's oldest subscription. Returns the run's id, or 0 if it refused."""
        run_id, token = self._subscribed()[workflow]
        self._subscriptions = None
        try:
            return self._transaction.send(
                self._namespace, run_id, events.Deliver(token, payload, actor=envelope.actor)
            ).id
        except (FailedPrecondition, InvalidArgument) as error:
            self.refusal = error
            self._refusing.add(run_id)
            if report and (current := current_version(self._transaction.state, self._namespace, workflow)):
                text = f"run {run_id} did not take message {self._name}: {error.reason}"
                self._transaction.emit(current, "workflow.run_skipped", text, warning=True)
            return 0

    def _startable(self, workflow: str) -> WorkflowVersion | None:
        """Returns the workflow's current version if the message can start a run of it now, or else None."""
        current = current_version(self._transaction.state, self._namespace, workflow)
        if current is None or self._name not in declared(current).messages:
            return None
        return None if self._key and Records(self._transaction, current).text(KEY, self._key) else current

    def _start(self, current: WorkflowVersion, envelope: Envelope, payload: str) -> int:
        """Starts a run for the message and returns its id, or reports the refusal and returns 0."""
        request = starts.StartRequest(
            self._namespace,
            current.name,
            payload,
            actor=envelope.actor,
            cause="message",
            correlation_key=self._key,
            traceparent=envelope.traceparent,
            at=declared(current).messages[self._name],
        )
        try:
            run = starts.start(self._transaction, request)
        except (FailedPrecondition, InvalidArgument) as error:
            self.refusal = error
            text = f"no run for message {self._name}: {error.reason}"
            self._transaction.emit(current, "workflow.run_skipped", text, warning=True)
            return 0
        self._subscriptions = None
        if self._key and not run.header.phase.finished:
            Records(self._transaction, current).put(KEY, self._key, run.id)
        return run.id


def delivery_of(transaction: Transaction, catalog: Catalog, topic: Topic) -> Correlation | Broadcaster:
    """Returns a Broadcaster for a signal's topic, and otherwise a Correlation, without delivering."""
    return (Broadcaster if topic[2] == SIGNAL else Correlation)(transaction, catalog, topic)


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Delivers a topic's buffered messages, and returns when to try again, or None."""
    correlation = delivery_of(transaction, catalog, (subject.namespace, subject.name, subject.item))
    correlation.drain()
    if correlation.cut_short:
        return transaction.now_ms
    return None if correlation.refusal is None else transaction.now_ms + RETRY_MS


def observe(transaction: Transaction, _graph: Graph, before: Run | None, advanced: Advanced) -> None:
    """Frees the correlation key of a run that finishes."""
    run, key = advanced.run, advanced.run.header.origin.correlation_key
    if not key or before is None or before.header.phase.finished or not run.header.phase.finished:
        return
    current = successor(transaction.state, transaction.runs[run.id].version)
    if current is not None and Records(transaction, current).text(KEY, key) == str(run.id):
        Records(transaction, current).put(KEY, key, None)
