"""Commits transactions in batches, with one entry in flight. A transaction that was stale is decided again.

Namespaces take turns. A decision that needs more work than the event loop allows is deferred (see `deferral`), and
waits only for the other deferred decisions of its own namespace.
"""

import asyncio
import contextvars
import random
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import structlog

from cloudless.aio import work_pool
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workflows.runs.commands import APPLIED, ChangeRuns
from cloudless.coordinator.workflows.runs.deferral import Deferred, Held, Memo, result_of
from cloudless.coordinator.workflows.runs.index import RunIndex
from cloudless.coordinator.workflows.runs.transaction import Batch, Observer, Outdated, PendingRun, Transaction
from cloudless.core import allowance, shares
from cloudless.errors import CloudlessError, Internal, ResourceExhausted
from cloudless.workflow.engine.limits import COST_PER_ADVANCE

log = structlog.get_logger(__name__)

ACTOR: Final = "system/workflows"
ENTRY_BYTES_MAX: Final = 512 * 2**10  # a larger transaction has an entry to itself
TRANSACTIONS_MAX: Final = 128
WAITING_MAX: Final = 4096  # of a namespace that is alone
ATTEMPTS_MAX: Final = 200
ROUND_UNITS: Final = 6000  # after so much work on the event loop, a batch takes no further decision
# Divides the allowance in a namespace with deferred decisions, since work done before a deferral is wasted.
BUSY_DIVISOR: Final = 6


@dataclass(slots=True, eq=False)
class Outcome:
    """Holds the result of a decision. `written` means that it is in the log; otherwise it rests only on this
    coordinator's state, which may be behind."""

    value: Any = None
    error: Exception | None = None
    written: bool = False
    interruption: Deferred | Held | None = None  # `commit` returns none of these

    def result(self) -> Any:
        """Returns the value or raises the error. Call it only once."""
        if self.error is None:
            return self.value
        try:
            raise self.error
        finally:
            self.error = None  # its traceback refers to this outcome


@dataclass(slots=True, eq=False)
class _Operation:
    decide: Callable[[Transaction], Any]
    read_index: int
    namespace: str
    memo: Memo | None = None
    future: asyncio.Future[Outcome] = field(default_factory=lambda: asyncio.get_running_loop().create_future())
    attempts: int = 0

    def finish(self, outcome: Outcome) -> None:
        """Resolves the operation's future with the outcome, unless it is already done."""
        if not self.future.done():
            self.future.set_result(outcome)


@dataclass(slots=True)
class _Decided:
    operation: _Operation
    transaction: Transaction
    value: Any
    settle: Callable[[bool], None]
    deferred: Deferred | None = None  # then the transaction only reserves run ids


class _OperationQueue:
    """Queues the operations that wait for a round. Namespaces alternate."""

    def __init__(self) -> None:
        self._queues: OrderedDict[str, deque[_Operation]] = OrderedDict()
        self._count = 0

    def __bool__(self) -> bool:
        return bool(self._queues)

    def has_room(self, namespace: str) -> bool:
        """Returns whether the namespace's fair share of the queue allows one more operation."""
        pool = WAITING_MAX + WAITING_MAX // shares.FACTOR
        return shares.room(pool, used=self._count, own=len(self._queues.get(namespace, ()))) > 0

    def add(self, operation: _Operation, *, first: bool = False) -> None:
        """Adds the operation to the end, or the front, of its namespace's queue, without checking capacity."""
        queue = self._queues.setdefault(operation.namespace, deque())
        queue.insert(0 if first else len(queue), operation)
        self._count += 1

    def pop(self) -> _Operation:
        """Removes and returns the next operation, taking namespaces in turn."""
        namespace, queue = self._queues.popitem(last=False)
        operation = queue.popleft()
        if queue:
            self._queues[namespace] = queue
        self._count -= 1
        return operation

    def pop_all(self) -> list[_Operation]:
        return [self.pop() for _ in range(self._count)]


class Committer:
    """Decides transactions and proposes them in batches. `extend` may add to a decided transaction, and returns a
    callback for whether it was applied. `on_commit` gets the changes that this coordinator has committed, for metrics
    and spans. Event loop only."""

    def __init__(
        self,
        store: Store[State],
        index: RunIndex,
        *,
        member: str,
        rng: random.Random,
        observers: Sequence[Observer],
        extend: Callable[[Transaction], Callable[[bool], None]],
    ) -> None:
        self.on_commit: list[Callable[[PendingRun], None]] = []
        self._store, self._index, self._member, self._rng = store, index, member, rng
        self._observers, self._extend = observers, extend
        self._waiting = _OperationQueue()
        self._deferring = work_pool.Turns(WAITING_MAX)
        self._held: dict[int, Memo] = {}
        self._task: asyncio.Task[None] | None = None

    async def commit(
        self, decide: Callable[[Transaction], Any], *, namespace: str = "", read_index: int = 0
    ) -> Outcome:
        """Queues the decision and returns its outcome, retrying after a deferral or a held run."""
        while True:
            if not self._waiting.has_room(namespace):
                raise _slow_down("too many changes of runs are waiting")
            outcome = await self._submit(_Operation(decide, read_index, namespace))
            if isinstance(outcome.interruption, Deferred):
                outcome.interruption = None  # its work may hold a state, which must not wait with it
                async with self._deferring.take(namespace):
                    outcome = await self._commit_deferred(decide, namespace, read_index)
            if not isinstance(outcome.interruption, Held):
                return outcome
            if (holder := self._held.get(outcome.interruption.run_id)) is not None:
                await holder.ended.wait()

    async def _commit_deferred(
        self, decide: Callable[[Transaction], object], namespace: str, read_index: int
    ) -> Outcome:
        """Repeats a decision, and runs each of its deferred computations in the work pool, until it has an outcome."""
        memo, most_results, conflicts = Memo(), 0, 0
        try:
            while conflicts < ATTEMPTS_MAX:
                outcome = await self._submit(_Operation(decide, read_index, namespace, memo))
                if not isinstance(deferred := outcome.interruption, Deferred):
                    return outcome
                try:
                    memo.results.append(await work_pool.run(namespace, result_of, deferred, self._store.now_ms()))
                except Exception as error:
                    return Outcome(error=error if isinstance(error, CloudlessError) else _bug(error), written=True)
                conflicts += len(memo.results) <= most_results
                most_results = max(most_results, len(memo.results))
            return Outcome(error=_slow_down("other requests keep changing this run"), written=True)
        finally:
            self._held = {run_id: holder for run_id, holder in self._held.items() if holder is not memo}
            memo.ended.set()

    async def _submit(self, operation: _Operation) -> Outcome:
        """Queues the operation, starts the commit task if none runs, and waits for the outcome."""
        self._waiting.add(operation, first=operation.memo is not None)
        if self._task is None:
            # Without the caller's context: the entries belong neither to its audit record nor to its trace.
            self._task = asyncio.create_task(self._run(), name="run-commits", context=contextvars.Context())
        return await operation.future

    def close(self) -> None:
        """Cancels the commit task, if one is running, without waiting for it."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        """Commits rounds of waiting operations until none is left, and requeues the unfinished ones."""
        taken: list[_Operation] = []
        try:
            while self._waiting:
                try:
                    await self._round(taken)
                except Exception as error:
                    failure = error if isinstance(error, CloudlessError) else _bug(error)
                    for operation in taken or self._waiting.pop_all():
                        operation.finish(Outcome(error=failure.copy(), written=True))
                for operation in reversed(taken):
                    if not operation.future.done():
                        self._waiting.add(operation, first=True)
                taken.clear()
                await asyncio.sleep(0)  # a round without an entry has not waited
        finally:
            self._task = None
            for operation in (*taken, *self._waiting.pop_all()):
                operation.future.cancel()

    async def _round(self, taken: list[_Operation]) -> None:
        """Decides a batch of waiting operations, which it adds to `taken`, and proposes them as one entry."""
        await self._index.settle()
        store, decided, cost, units = self._store, list[_Decided](), 0, 0
        batch = Batch(
            store.snapshot.state,
            store.now_ms(),
            member=self._member,
            cache=self._index.cache,
            tally=self._index.tally,
            rng=self._rng,
            observers=self._observers,
        )
        batch.held, verdicts = self._held, ""
        try:
            while self._waiting and len(taken) < TRANSACTIONS_MAX and cost < COST_PER_ADVANCE and units < ROUND_UNITS:
                taken.append(operation := self._waiting.pop())
                allowed = allowance.Allowance(
                    allowance.UNITS // (BUSY_DIVISOR if operation.namespace in self._deferring else 1)
                )
                transaction = Transaction(
                    batch, read_index=operation.read_index, allowance=allowed, memo=operation.memo
                )
                found = None if operation.future.done() else self._decide(operation, transaction)
                cost, units = cost + transaction.cost, units + allowed.spent
                if found is not None and decided and batch.size_bytes + transaction.size_bytes > ENTRY_BYTES_MAX:
                    found.settle(False)
                    self._waiting.add(taken.pop(), first=True)  # the fate of this entry is not its own
                    break
                if found is not None:
                    decided.append(found)
                    batch.add(found.transaction)
            if decided:
                verdicts = (await store.propose(ChangeRuns(tuple(batch.transactions)), actor=ACTOR)).changed
        finally:
            for position, decision in enumerate(decided):
                decision.settle(verdicts[position : position + 1] == APPLIED)
        for decision, verdict in zip(decided, verdicts, strict=True):
            self._conclude(decision, applied=verdict == APPLIED)

    def _decide(self, operation: _Operation, transaction: Transaction) -> _Decided | None:
        """Runs an operation's decision, and returns what is to be proposed. Returns None if the operation has its
        outcome, or waits for the next round."""
        outcome = Outcome()
        try:
            outcome.value = operation.decide(transaction)
            if transaction.writes:
                transaction.allowance = None  # `extend` has effects, so it cannot be repeated
                return _Decided(operation, transaction, outcome.value, self._extend(transaction))
        except Held as held:
            operation.finish(Outcome(interruption=Held(held.run_id)))
            return None
        except Deferred as deferred:
            return self._defer(operation, transaction, _without_frames(deferred))
        except (CloudlessError, Outdated) as error:
            outcome.error = _without_frames(error)
        except Exception as error:
            outcome.error = _bug(error)
        if not transaction.after:  # else its answer rests on changes that may not be applied
            operation.finish(outcome)
        return None

    def _defer(self, operation: _Operation, transaction: Transaction, deferred: Deferred) -> _Decided | None:
        """Holds the runs of a deferred decision, and interrupts it. If it drew new run ids, it returns a transaction
        that first reserves them."""
        if (memo := operation.memo) is not None:
            memo.results = transaction.results
            self._held.update((run_id, memo) for run_id in (*transaction.runs, deferred.run_id) if run_id)
            if len(transaction.run_ids) > len(memo.run_ids):
                reservation = Transaction(transaction.batch, memo=memo)
                for _ in transaction.run_ids:
                    reservation.new_run_id()
                return _Decided(operation, reservation, None, lambda _applied: None, deferred)
        operation.finish(Outcome(interruption=deferred))
        return None

    def _conclude(self, decided: _Decided, *, applied: bool) -> None:
        """Finishes an operation whose transaction was applied, or counts a conflict so that it is decided again."""
        operation = decided.operation
        operation.attempts += 1
        if applied and operation.memo is not None and decided.deferred is not None:
            operation.memo.run_ids = decided.transaction.run_ids
            operation.finish(Outcome(interruption=decided.deferred))
        elif applied:
            operation.finish(Outcome(decided.value, written=True))
            for pending in decided.transaction.runs.values():
                for listener in self.on_commit:
                    listener(pending)
        elif operation.attempts >= ATTEMPTS_MAX:
            operation.finish(Outcome(error=_slow_down("other requests keep changing this run"), written=True))


def _without_frames[E: BaseException](error: E) -> E:
    """Returns the error without its traceback and causes. Their frames would form a cycle with the outcome, and keep a
    whole state until the next full collection."""
    error.__cause__ = error.__context__ = None
    return error.with_traceback(None)


def _bug(error: Exception) -> Internal:
    """Logs an unexpected error, and returns the Internal error for the caller."""
    log.error("workflows.commit_bug", exc_info=error)
    return Internal("changing a run failed", remedy="see the coordinator's log, and report this as a bug")


def _slow_down(cause: str) -> ResourceExhausted:
    """Returns the `SlowDown` error with the given cause."""
    return ResourceExhausted(cause, reason="SlowDown", remedy="retry with fewer concurrent requests")
