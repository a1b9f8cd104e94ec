"""Decides one exchange with a warm replica: takes its results, renews its leases and chooses its next items. Pure.

A node is not trusted. The first success of an item counts, whichever attempt or node it comes from. A failure counts
only from the replica that has the lease.
"""

import itertools
from collections import defaultdict
from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

import msgspec
from msgspec.structs import replace

from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core import artifacts, batch_files, batches
from cloudless.coordinator.workflows.batches import standing
from cloudless.coordinator.workflows.batches.pools import Pool
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.index import RunIndex
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core.model import Replica
from cloudless.core.spec import BatchCommand
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import NOTE, Failure, Role, Run, Stage, Status, Token, task_input
from cloudless.workflow.engine.tokens.suspects import NODES_MAX
from cloudless.workflow.engine.values import json_values

LEASE_MS: Final = 30_000
ENDLESS_LEASE_MS: Final = 10 * 365 * 86_400_000  # at most once: the controller ends it when the replica is gone
INTERRUPTIONS_MAX: Final = 5  # the item itself may be what ends its container
REDELIVERY_MS: Final = 60_000
LOST: Final = Failure("Lost", "its node no longer has it, and it may have run in part or in whole")
COPIES_MAX: Final = 2
SLOW_MS_MIN: Final = 500
SLOW_PERCENT: Final = 120  # of the time that the idle node would take
_ITEMS_BYTES_MAX: Final = 2**20
_OF_ITS_CLIENT: Final = (batches.INPUT_MISSING, batches.MODULE_MISSING, batches.SYSTEM_MISSING)
_OF_ITS_NODE: Final = (batch_files.FILE_NOT_SENT, batch_files.NO_TRUE_VIEW, batches.PROGRAM_MISSING)
_CHECKPOINT: Final = "checkpoint"

type Copied = Mapping[tuple[int, int], Set[str]]
"""By run and token: the nodes that this coordinator has given a speculative copy."""


@dataclass(frozen=True, slots=True)
class Worker:
    replica: Replica
    pool: Pool
    version: WorkflowVersion
    each: BatchCommand


@dataclass(slots=True)
class Answer:
    response: pb.ExchangeItemsResponse = field(default_factory=pb.ExchangeItemsResponse)
    slow_at_ms: int = 0  # when an item of another node will be worth a copy; 0: none will


def exchange(
    transaction: Transaction, index: RunIndex, worker: Worker, request: pb.ExchangeItemsRequest, copied: Copied
) -> Answer:
    """Applies the worker's results and renewals in the transaction, and returns its next items."""
    return _Exchange(transaction, index, worker, request).decide(copied)


def _is_open(token: Token, attempt: int) -> bool:
    """Returns whether a success of that attempt would count."""
    is_live = token.stage is Stage.ATTEMPT and token.status is not Status.INCIDENT
    return is_live and token.settled < attempt <= token.attempt


def patience_ms(idle: pb.ExchangeItemsRequest, size_bytes: int) -> int:
    """Returns how long another node must have had an item of this size before the idle node should finish it sooner.

    An item that is late is expected to take as long again as it has computed. The transfer counts twice, because the
    other node has had one too, and the copy needs another."""
    scale = max(1.0, size_bytes / idle.typical_bytes) if idle.typical_bytes else 1.0
    return max(SLOW_MS_MIN, int((idle.typical_ms + 2 * idle.transfer_ms) * scale * SLOW_PERCENT / 100))


def _noted(run: Run, token: Token, name: str) -> str:
    """Returns the value of the token's named note, or an empty string."""
    return run.value(token.id, NOTE + name) or ""


class _Exchange:
    def __init__(
        self, transaction: Transaction, index: RunIndex, worker: Worker, request: pb.ExchangeItemsRequest
    ) -> None:
        self._transaction, self._index, self._worker, self._request = transaction, index, worker, request
        self._pool, self._replica, self._node = worker.pool, worker.replica, worker.replica.node_id
        self._lease_ms = ENDLESS_LEASE_MS if worker.each.at_most_once else LEASE_MS
        self._runs: dict[int, Run | None] = {}
        self._events: dict[int, list[events.Event]] = defaultdict(list)
        self._decided: set[tuple[int, int]] = set()
        self._answer = Answer()

    def decide(self, copied: Copied) -> Answer:
        """Takes the results, renews held items, leases new ones, sends the events and returns the answer."""
        request = self._request
        for result in request.results:
            self._take(result)
        for held in request.held:
            self._keep(held)
        own = self._standing(self._replica)
        if (request.renew or request.unfit) and request.unfit != own.unfit:
            self._put_standing(self._replica, own := replace(own, unfit=request.unfit))
        if request.renew:
            self._deliver_again()
        node = self._transaction.state.nodes.get(self._node)
        is_open = node is not None and not standing.why_closed(node) and not self._replica.stopping
        if request.limit and is_open and not (own.unfit or own.is_barred):
            self._lease()
            if request.typical_ms and not self._answer.response.items and not self._worker.each.at_most_once:
                self._copy_slowest(copied)
        for run_id, several in self._events.items():
            self._transaction.send(self._pool.namespace, run_id, events.Several(tuple(several)))
        return self._answer

    def _item(self, run_id: int, token_id: int) -> tuple[Run, Token] | None:
        """Returns an item's run and token, or None unless it is of this pool and nothing has been decided about it
        yet."""
        if run_id not in self._runs:
            run = self._transaction.run(self._pool.namespace, run_id)
            self._runs[run_id] = run if run is not None and run.header.origin.version == self._pool.version else None
        run = self._runs[run_id]
        token = None if run is None else run.tokens.get(token_id)
        if run is None or token is None or token.node != self._pool.step or token.role is not Role.ITEM:
            return None
        return None if (run_id, token_id) in self._decided else (run, token)

    def _items_in(self, bucket: tuple[str, ...], status: Status) -> Iterator[tuple[Run, Token]]:
        for _, run_id, token_id in self._index.members(bucket):
            if (found := self._item(run_id, token_id)) is not None and found[1].status is status:
                yield found

    def _holds(self, token: Token) -> bool:
        """Returns whether the item is running and leased to this replica."""
        return token.status is Status.RUNNING and token.holder == self._replica.id

    def _take(self, result: pb.ItemResult) -> None:
        """Turns an item's result into an event that completes, loses or fails it, if the result counts."""
        found = self._item(result.id.run, result.id.token)
        if found is None or not _is_open(found[1], result.id.attempt):
            return
        run, token = found
        succeeded = result.outcome == pb.ITEM_OUTCOME_SUCCEEDED
        if not succeeded and not (self._holds(token) and token.attempt == result.id.attempt):
            return
        self._decided.add((run.id, token.id))
        output = json_values.encode(
            msgspec.to_builtins(batches.Output(self._node, result.duration_ms, result.artifact))
        )
        if succeeded:
            self._events[run.id].append(events.Complete(token.id, result.id.attempt, output))
            self._judge(token.failed_on)
            return
        self._note_checkpoint(run, token, result.checkpoint)
        interrupted = result.outcome == pb.ITEM_OUTCOME_INTERRUPTED
        may_repeat = not self._worker.each.at_most_once and token.losses < INTERRUPTIONS_MAX
        if result.outcome == pb.ITEM_OUTCOME_RETURNED or (interrupted and may_repeat):
            self._events[run.id].append(events.Lose(token.id, token.attempt, result.message, output))
            return
        failure = Failure(result.code or "Failed", result.message)
        # Another attempt would miss the input too, and the node is not at fault. The client sends the item again.
        retries = 0 if result.code in _OF_ITS_CLIENT else None
        if result.code in _OF_ITS_NODE:  # it costs no retry, but each node gets the item only once
            may_start = not (self._worker.each.at_most_once and result.duration_ms)
            has_other = not self._candidates.issubset((*token.failed_on, self._node))
            retries = token.retries + 1 if may_start and has_other and token.failures < NODES_MAX else 0
        failed = events.Fail(token.id, token.attempt, failure, retries=retries, info=output, host=self._node)
        self._events[run.id].append(failed)

    def _judge(self, failed_on: tuple[str, ...]) -> None:
        """Counts a success for this node, and a strike for each node that had failed the same item."""
        if (own := self._standing(self._replica)).strikes:
            self._put_standing(self._replica, replace(own, done=own.done + 1))
        for replica in self._replicas if failed_on and self._node not in failed_on else ():
            if replica.node_id in failed_on:
                other = self._standing(replica)
                self._put_standing(replica, replace(other, strikes=other.strikes + 1))

    def _standing(self, replica: Replica) -> standing.Standing:
        """Returns the stored standing of the replica's node for this step, as it applies to the replica."""
        name = standing.name_of(self._worker.version, self._pool.step, replica.node_id)
        return standing.standing_in(self._transaction.peek(self._pool.namespace, name), replica)

    def _put_standing(self, replica: Replica, value: standing.Standing) -> None:
        """Writes the standing of the replica's node for this step in the transaction."""
        name = standing.name_of(self._worker.version, self._pool.step, replica.node_id)
        self._transaction.put_record(self._pool.namespace, name, value.text())

    def _note_checkpoint(self, run: Run, token: Token, span: str) -> None:
        """Queues an event that records the item's checkpoint, if it has changed."""
        if span and (text := json_values.encode(span)) != _noted(run, token, _CHECKPOINT):
            self._events[run.id].append(events.Note(token.id, _CHECKPOINT, text))

    def _keep(self, held: pb.HeldItem) -> None:
        """Renews the lease of an item that the node holds, or marks it as unwanted. An item whose lease ended while its
        node slept stays with that node, unless another has taken it."""
        found, response = self._item(held.id.run, held.id.token), self._answer.response
        if found is None or not _is_open(found[1], held.id.attempt):
            response.unwanted.append(held.id)
            return
        run, token = found
        self._decided.add((run.id, token.id))
        if token.status is Status.QUEUED:
            self._events[run.id].append(events.Lease(token.id, self._replica.id, self._lease_ms))
        elif not self._holds(token):
            return
        elif token.due_ms - self._transaction.now_ms < LEASE_MS * 2 // 3:
            self._events[run.id].append(events.Renew(token.id, token.attempt, self._lease_ms))
        self._note_checkpoint(run, token, held.checkpoint)
        if token.attempt != held.id.attempt or held.speculative:
            response.adopted.add(run=run.id, token=token.id, attempt=token.attempt)

    def _deliver_again(self) -> None:
        """Resends the items that are leased to this replica but that it did not report. An at-most-once item fails
        instead if its lease is old."""
        for run, token in self._items_in(self._pool.leased, Status.RUNNING):
            if not self._holds(token) or len(self._answer.response.items) >= batches.EXCHANGE_MAX:
                continue
            if self._worker.each.at_most_once and self._transaction.now_ms - token.attempt_ms > REDELIVERY_MS:
                self._decided.add((run.id, token.id))  # the node may have lost its disk, and not the response
                self._events[run.id].append(events.Fail(token.id, token.attempt, LOST, retries=0))
            else:
                self._give(run, token)

    def _lease(self) -> None:
        """Leases queued items to this replica. Retries come first, so that a node which fails what others complete is
        soon known."""
        size_bytes, items = 0, self._answer.response.items
        queues = (self._items_in(bucket, Status.QUEUED) for bucket in (self._pool.again, self._pool.queued))
        for run, token in itertools.chain.from_iterable(queues):
            if len(items) >= self._request.limit or size_bytes > _ITEMS_BYTES_MAX:
                break
            if self._node not in token.failed_on or self._candidates.issubset(token.failed_on):
                self._events[run.id].append(events.Lease(token.id, self._replica.id, self._lease_ms))
                size_bytes += len(self._give(run, token).item_json)

    def _copy_slowest(self, copied: Copied) -> None:
        """Gives this idle node speculative copies of the items that other nodes have had for too long."""
        others = []
        for run, token in self._items_in(self._pool.leased, Status.RUNNING):
            nodes = copied.get((run.id, token.id), frozenset())
            if not self._holds(token) and self._node not in (*nodes, *token.failed_on) and len(nodes) < COPIES_MAX:
                waits_ms = patience_ms(self._request, batches.item_of(task_input(run, token)).size)
                others.append((token.attempt_ms + waits_ms * (1 + 2 * len(nodes)), run, token))
        for slow_at_ms, run, token in sorted(others, key=lambda entry: entry[0])[: self._request.limit]:
            if slow_at_ms > self._transaction.now_ms:
                self._answer.slow_at_ms = slow_at_ms
                return
            self._give(run, token).speculative = True

    def _give(self, run: Run, token: Token) -> pb.BatchItem:
        """Adds an item to the response, and returns its message."""
        self._decided.add((run.id, token.id))
        item = batches.item_of(task_input(run, token))
        return self._answer.response.items.add(
            id=pb.ItemId(run=run.id, token=token.id, attempt=token.attempt),
            item_json=msgspec.json.encode(item if item.number else replace(item, number=token.index + 1)).decode(),
            group=artifacts.group_of(run.header.origin.uid),
            checkpoint=json_values.decode(_noted(run, token, _CHECKPOINT) or '""'),
        )

    @cached_property
    def _replicas(self) -> list[Replica]:
        return list(self._transaction.state.replicas_of(self._replica.namespace, self._replica.workload))

    @cached_property
    def _candidates(self) -> set[str]:
        """Returns the nodes that take items, or soon will."""
        state, version, step = self._transaction.state, self._worker.version, self._pool.step
        idle = {replica.node_id: standing.idleness(state, version, step, replica)[0] for replica in self._replicas}
        return {node for node, reason in idle.items() if reason in ("", standing.STARTING)}
