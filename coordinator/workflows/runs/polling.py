"""Leases tasks to workers that poll. A task that appears while a worker waits here is leased in the same entry."""

import asyncio
import itertools
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.index import Bucket, Entry, RunIndex, bucket_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core import shares
from cloudless.errors import ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import INPUT, Run, Status, Token
from cloudless.workflow.engine.values import large

POLLS_MAX: Final = 10_000  # that wait on one coordinator
RESPONSE_BYTES_MAX: Final = 2**20  # of inputs; the task that crosses it is the last


@dataclass(frozen=True, slots=True)
class Poll:
    """Describes a worker's request for tasks. `bucket` is (WORKER, namespace, task type) or (BUILTIN, namespace)."""

    bucket: Bucket
    worker: str
    lease_ms: int
    limit: int = 1
    actor: str = ""


@dataclass(frozen=True, slots=True)
class Leased:
    version: WorkflowVersion
    run: Run
    token: Token


@dataclass(slots=True, eq=False)
class _Waiter:
    poll: Poll
    future: asyncio.Future[list[Leased]] = field(default_factory=lambda: asyncio.get_running_loop().create_future())


class Polls:
    def __init__(self, index: RunIndex, commit: Callable[..., Awaitable[list[Leased]]]) -> None:
        """Starts without waiters, and registers a callback for the index's run changes."""
        self._index, self._commit = index, commit
        self._waiters: dict[Bucket, dict[_Waiter, None]] = {}  # those that no entry in flight has a task for
        self._counts: Counter[str] = Counter()  # of polls, by namespace
        index.on_run.append(self._on_run)

    async def poll(self, poll: Poll, wait_s: float) -> list[Leased]:
        """Leases up to `poll.limit` tasks, and waits for one if none is queued. The result is empty if none came in
        time."""
        namespace = poll.bucket[1]
        if not shares.has_room(POLLS_MAX, self._counts, namespace):
            cause = f"namespace {namespace} has its share of the {POLLS_MAX} workers that may wait here"
            raise ResourceExhausted(cause, reason="SlowDown", remedy="retry later")
        loop = asyncio.get_running_loop()
        deadline = loop.time() + wait_s
        self._counts[namespace] += 1
        try:
            while True:
                await self._index.settle()
                if self._index.members(poll.bucket):
                    leased = await self._commit(
                        lambda transaction: self._lease_queued(transaction, poll), namespace=namespace
                    )
                else:
                    leased = await self._wait(poll, deadline)
                if leased or loop.time() >= deadline:
                    return leased
        finally:
            self._counts -= Counter([namespace])
            if self._index.members(poll.bucket):  # this poll may have been woken for a task that it did not take
                self._wake(poll.bucket)

    async def _wait(self, poll: Poll, deadline: float) -> list[Leased]:
        """Waits as a poller until tasks are handed over or it is released, and returns the leased tasks."""
        waiter = _Waiter(poll)
        self._waiters.setdefault(poll.bucket, {})[waiter] = None
        timer = asyncio.get_running_loop().call_at(deadline, self._release, waiter)
        try:
            return await waiter.future
        finally:
            timer.cancel()
            self._take(waiter)

    def _take(self, waiter: _Waiter) -> bool:
        """Unregisters a waiter. Returns whether it was registered and still waits."""
        waiters = self._waiters.get(waiter.poll.bucket, {})
        if waiter not in waiters:
            return False
        del waiters[waiter]
        if not waiters:
            del self._waiters[waiter.poll.bucket]
        return not waiter.future.done()

    def _release(self, waiter: _Waiter) -> None:
        """Wakes a waiter without a task."""
        if self._take(waiter):
            waiter.future.set_result([])

    def _wake(self, bucket: Bucket) -> None:
        """Releases the longest-waiting poller of the bucket, if any."""
        if bucket in self._waiters:
            self._release(next(iter(self._waiters[bucket])))

    def _on_run(self, _namespace: str, _run_id: int, added: Collection[Entry]) -> None:
        """Wakes one waiting poller for each entry that the run has added to a bucket."""
        for bucket, _ in added:
            self._wake(bucket)

    def _lease_queued(self, transaction: Transaction, poll: Poll) -> list[Leased]:
        """Leases the bucket's offered tasks in the transaction, up to the poll's limit and size limits."""
        leased: list[Leased] = []
        size = 0
        for namespace, run_id, token_id in self._index.members(poll.bucket):
            if len(leased) >= poll.limit or size > RESPONSE_BYTES_MAX or (leased and transaction.full):
                break
            run = transaction.run(namespace, run_id)
            token = None if run is None else run.tokens.get(token_id)
            if run is not None and token is not None and _offered_in(transaction, run, token) == poll.bucket:
                leased.append(_lease(transaction, poll, run, token))
                size += _input_bytes(run, token)
        return leased

    def lease_ready(self, transaction: Transaction, poll: Poll) -> list[Leased]:
        """Leases tasks to a worker that ends one: the oldest queued tasks, or else those that the transaction has
        queued."""
        leased, size = [] if transaction.full else self._lease_queued(transaction, poll), 0
        for pending in () if leased else list(transaction.runs.values()):
            for token in pending.run.tokens.values():
                if len(leased) >= poll.limit or transaction.full or size > RESPONSE_BYTES_MAX:
                    break
                if token.status is Status.QUEUED and _offered_in(transaction, pending.run, token) == poll.bucket:
                    leased.append(_lease(transaction, poll, pending.run, token))
                    size += _input_bytes(pending.run, token)
        return leased

    def hand_over(self, transaction: Transaction) -> Callable[[bool], None]:
        """Leases the tasks that a transaction leaves queued to workers that wait here."""
        handed: list[tuple[_Waiter, Leased]] = []
        for pending in list(transaction.runs.values()) if self._waiters else ():
            queued = (token for token in pending.run.tokens.values() if token.status is Status.QUEUED)
            for token in itertools.takewhile(lambda _: self._waiters and not transaction.full, queued):
                waiter = next(iter(self._waiters.get(_offered_in(transaction, pending.run, token) or (), ())), None)
                if waiter is not None and self._take(waiter):
                    handed.append((waiter, _lease(transaction, waiter.poll, pending.run, token)))

        def settle(applied: bool) -> None:
            """Gives each waiter its leased task if the entry was applied, or else an empty result."""
            for waiter, leased in handed:
                if not waiter.future.done():  # else the worker has gone, and its lease will end
                    waiter.future.set_result([leased] if applied else [])

        return settle


def _input_bytes(run: Run, token: Token) -> int:
    """Returns an upper bound of the size of a task's input."""
    text = run.value(token.id, INPUT) or ""
    return limits.LARGE_BYTES_MAX if large.references(text) else len(text) or run.header.variable_bytes


def _offered_in(transaction: Transaction, run: Run, token: Token) -> Bucket | None:
    """Returns the index bucket that the token is in, or `None`."""
    return bucket_of(transaction.graph(run), run.header.origin.namespace, token)


def _lease(transaction: Transaction, poll: Poll, run: Run, token: Token) -> Leased:
    """Leases the token to the poll's worker in the transaction, and returns the updated task."""
    event = events.Lease(token.id, poll.worker, poll.lease_ms, actor=poll.actor)
    run = transaction.send(run.header.origin.namespace, run.id, event)
    return Leased(transaction.version(run), run, run.tokens[token.id])
