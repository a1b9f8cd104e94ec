"""Commits transactions in batches, with one entry in flight. A transaction that was stale is decided again."""

from __future__ import annotations

import asyncio
import contextvars
import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import structlog

from cloudless.coordinator.core.state import State
from cloudless.coordinator.resources.run.commands import APPLIED, ChangeRuns
from cloudless.coordinator.resources.run.index import RunIndex
from cloudless.coordinator.resources.run.transaction import Batch, Observer, Outdated, PendingRun, Transaction
from cloudless.coordinator.store.store import Store
from cloudless.core.workflow.limits import COST_PER_ADVANCE
from cloudless.errors import CloudlessError, Internal, ResourceExhausted

log = structlog.get_logger(__name__)

ACTOR: Final = "system/workflows"
ENTRY_BYTES_MAX: Final = 512 * 2**10  # a larger transaction has an entry to itself
TRANSACTIONS_MAX: Final = 128
WAITING_MAX: Final = 4096
ATTEMPTS_MAX: Final = 200


@dataclass(slots=True, eq=False)
class Outcome:
    """`written`: it is in the log. Otherwise it rests only on this coordinator's state, which may be behind."""

    value: Any = None
    error: Exception | None = None
    written: bool = False


@dataclass(slots=True, eq=False)
class _Operation:
    decide: Callable[[Transaction], Any]
    read_index: int
    future: asyncio.Future[Outcome] = field(default_factory=lambda: asyncio.get_running_loop().create_future())
    attempts: int = 0

    def finish(self, outcome: Outcome) -> None:
        if not self.future.done():
            self.future.set_result(outcome)


@dataclass(slots=True)
class _Decided:
    operation: _Operation
    transaction: Transaction
    value: Any
    settle: Callable[[bool], None]


class Committer:
    """`extend` may add to a decided transaction, and returns what is told whether it was applied. `on_commit` gets the
    changes that this coordinator has committed, for metrics and spans. Event loop only."""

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
        self._waiting: deque[_Operation] = deque()
        self._task: asyncio.Task[None] | None = None

    async def commit(self, decide: Callable[[Transaction], Any], *, read_index: int = 0) -> Outcome:
        if len(self._waiting) >= WAITING_MAX:
            raise _slow_down("too many changes of runs are waiting")
        operation = _Operation(decide, read_index)
        self._waiting.append(operation)
        if self._task is None:
            # Without the caller's context: the entries belong neither to its audit record nor to its trace.
            self._task = asyncio.create_task(self._run(), name="run-commits", context=contextvars.Context())
        return await operation.future

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        taken: list[_Operation] = []
        try:
            while self._waiting:
                try:
                    await self._round(taken)
                except Exception as error:
                    failure = error if isinstance(error, CloudlessError) else _bug(error)
                    for operation in taken or self._waiting:
                        operation.finish(Outcome(error=failure.copy(), written=True))
                    if not taken:
                        self._waiting.clear()
                self._waiting.extendleft(each for each in reversed(taken) if not each.future.done())
                taken.clear()
                await asyncio.sleep(0)  # a round without an entry has not waited
        finally:
            self._task = None
            for operation in (*taken, *self._waiting):
                operation.future.cancel()
            self._waiting.clear()

    async def _round(self, taken: list[_Operation]) -> None:
        await self._index.settle()
        store, decided, cost = self._store, list[_Decided](), 0
        batch = Batch(
            store.snapshot.state,
            store.now_ms(),
            member=self._member,
            cache=self._index.cache,
            rng=self._rng,
            observers=self._observers,
        )
        verdicts = ""
        try:
            while self._waiting and len(taken) < TRANSACTIONS_MAX and cost < COST_PER_ADVANCE:
                taken.append(operation := self._waiting.popleft())
                transaction = Transaction(batch, read_index=operation.read_index)
                found = None if operation.future.done() else self._decide(operation, transaction)
                cost += transaction.cost
                if found is not None and decided and batch.size_bytes + transaction.size_bytes > ENTRY_BYTES_MAX:
                    found.settle(False)
                    self._waiting.appendleft(taken.pop())  # the fate of this entry is not its own
                    break
                if found is not None:
                    decided.append(found)
                    batch.add(transaction)
            if decided:
                verdicts = (await store.propose(ChangeRuns(tuple(batch.transactions)), actor=ACTOR)).changed
        finally:
            for position, each in enumerate(decided):
                each.settle(verdicts[position : position + 1] == APPLIED)
        for each, verdict in zip(decided, verdicts, strict=True):
            self._conclude(each, applied=verdict == APPLIED)

    def _decide(self, operation: _Operation, transaction: Transaction) -> _Decided | None:
        """None: the operation has its outcome, or waits for the next round."""
        outcome = Outcome()
        try:
            outcome.value = operation.decide(transaction)
            if transaction.writes:
                return _Decided(operation, transaction, outcome.value, self._extend(transaction))
        except (CloudlessError, Outdated) as error:
            outcome.error = error
        except Exception as error:
            outcome.error = _bug(error)
        if not transaction.after:  # else its answer rests on changes that may not be applied
            operation.finish(outcome)
        return None

    def _conclude(self, decided: _Decided, *, applied: bool) -> None:
        operation = decided.operation
        operation.attempts += 1
        if applied:
            operation.finish(Outcome(decided.value, written=True))
            for pending in decided.transaction.runs.values():
                for listener in self.on_commit:
                    listener(pending)
        elif operation.attempts >= ATTEMPTS_MAX:
            operation.finish(Outcome(error=_slow_down("other requests keep changing this run"), written=True))


def _bug(error: Exception) -> Internal:
    log.error("workflows.commit_bug", exc_info=error)
    return Internal("changing a run failed", remedy="see the coordinator's log, and report this as a bug")


def _slow_down(cause: str) -> ResourceExhausted:
    return ResourceExhausted(cause, reason="SlowDown", remedy="retry with fewer concurrent requests")
