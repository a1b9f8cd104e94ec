"""Broadcasts signals. One reaches every subscription that is open when it is sent, and starts each workflow that has
a start event for it.

A signal travels as a message with the key `SIGNAL`. It is buffered only if its receivers do not fit into one log entry,
and `Broadcast` then says where to go on.
"""

from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.workflows.core.records import current_version
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.index import MESSAGE, SIGNAL, bucket_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.buffer import Topic
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.coordinator.workflows.triggers.records import Broadcast, Envelope, Receiver
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Run, Token

KEPT_MS: Final = 7 * 86_400_000  # an unfinished broadcast outlasts an outage
_PAST_ALL_RUNS: Final = 2**63 - 1


class Broadcaster:
    """Delivers signals, with the interface of `Correlation`. A receiver's refusal is an event of its workflow, and is
    not retried."""

    def __init__(self, transaction: Transaction, catalog: Catalog, topic: Topic) -> None:
        self.refusal: CloudlessError | None = None
        self.cut_short = False
        self._transaction, self._catalog, self._topic = transaction, catalog, topic
        self._namespace, self._name, _ = topic

    def drain(self) -> None:
        """Continues the broadcast of each buffered signal, and deletes those that are complete."""
        transaction, namespace = self._transaction, self._namespace
        for number, _ in self._catalog.buffer.of(self._topic):
            name, payload = f"{records.MESSAGE}{number}", f"{records.PAYLOAD}{number}"
            if self._room() and (data := transaction.record(namespace, name)):
                after, _ = self.offer(records.decode(data, Envelope), transaction.peek(namespace, payload))
                transaction.put_record(namespace, name, records.encode(after) if self.cut_short else "")
                if not self.cut_short:
                    transaction.put_record(namespace, payload, "")

    def offer(self, envelope: Envelope, payload: str) -> tuple[Envelope, list[Receiver]]:
        """Delivers a signal until the transaction is full. Returns it with its new position, and its receivers. Raises
        ResourceExhausted if no run can start."""
        at, receivers = envelope.broadcast, list[Receiver]()
        assert at is not None
        for run_id in self._candidates(at.run):
            if (run := self._transaction.run(self._namespace, run_id)) is None:
                continue
            if run_id != at.run:
                last = at.sender[1] if run_id == at.sender[0] else run.header.last_id
                at = replace(at, run=run_id, token=0, last_token=last)
            for token in self._subscriptions(run, at, buffered=bool(envelope.expires_ms)):
                if not self._room():
                    return replace(envelope, broadcast=at), receivers
                at = replace(at, token=token.id)
                receivers += self._deliver(run_id, events.Deliver(token.id, payload, actor=envelope.actor))
        pending = list(envelope.starts)
        while pending and self._room():
            receivers += self._start(pending.pop(0), envelope, payload)
        return replace(envelope, starts=tuple(pending), broadcast=replace(at, run=_PAST_ALL_RUNS)), receivers

    def _room(self) -> bool:
        """Returns whether the transaction can take more work, and sets `cut_short` if not."""
        self.cut_short = self.cut_short or (self._transaction.writes and self._transaction.full)
        return not self.cut_short

    def _candidates(self, first: int) -> list[int]:
        """Returns the sorted ids, from `first` on, of the runs that may subscribe to the signal."""
        found = {run_id for _, run_id, _ in self._catalog.index.members((MESSAGE, *self._topic))}
        # The index does not show what this entry has changed.
        changed = (*(entry for entry, _ in self._transaction.batch.runs.values()), *self._transaction.runs.values())
        found |= {entry.run.id for entry in changed if entry.version.namespace == self._namespace}
        return sorted(candidate for candidate in found if candidate >= first)

    def _subscriptions(self, run: Run, at: Broadcast, *, buffered: bool) -> list[Token]:
        """Returns the run's tokens that wait for this signal and that the broadcast has yet to reach."""
        graph, bucket = self._transaction.graph(run), (MESSAGE, *self._topic)
        return [
            token
            for token in run.tokens.values()
            if at.token < token.id <= at.last_token and bucket_of(graph, self._namespace, token) == bucket
            if not buffered or token.since_ms <= at.sent_ms
        ]

    def _deliver(self, run_id: int, event: events.Deliver) -> list[Receiver]:
        """Sends the signal to one token and returns its receiver, or none if it is gone or refuses."""
        run = self._transaction.run(self._namespace, run_id)
        if run is None or event.token not in run.tokens:  # another catch event of this signal has interrupted it
            return []
        workflow = run.header.origin.workflow
        try:
            self._transaction.send(self._namespace, run_id, event)
        except (FailedPrecondition, InvalidArgument) as error:
            self._report(workflow, f"run {run_id} did not take signal {self._name}: {error.reason}")
            return []
        return [Receiver(workflow, run_id)]

    def _start(self, workflow: str, envelope: Envelope, payload: str) -> list[Receiver]:
        """Starts a run at the workflow's start event for this signal, and returns its receiver or none."""
        current = current_version(self._transaction.state, self._namespace, workflow)
        if current is None or (at := declared(current).messages.get(SIGNAL + self._name)) is None:
            return []
        request = starts.StartRequest(
            self._namespace, workflow, payload, envelope.actor, "signal", traceparent=envelope.traceparent, at=at
        )
        try:
            return [Receiver(workflow, starts.start(self._transaction, request).id, started=True)]
        except (FailedPrecondition, InvalidArgument) as error:
            self._report(workflow, f"no run for signal {self._name}: {error.reason}")
            return []

    def _report(self, workflow: str, text: str) -> None:
        """Emits a `workflow.run_skipped` warning event, if the workflow still exists."""
        if (current := current_version(self._transaction.state, self._namespace, workflow)) is not None:
            self._transaction.emit(current, "workflow.run_skipped", text, warning=True)
