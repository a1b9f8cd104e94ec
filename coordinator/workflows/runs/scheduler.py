"""Fires timers, continues paused runs and delivers effects. Runs on the leader.

It is level-triggered: a run stays in the index until its work is committed, so a failure only delays it. Revisions
make it safe on a former leader too. Namespaces take turns, and each gets only its share of the work in flight.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Collection
from typing import Final

import structlog

from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.runs import effects
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import OUTBOX, PAUSED, Entry
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core import shares
from cloudless.core.shares import FairQueue
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.transitions.handlers import is_due

log = structlog.get_logger(__name__)

IN_FLIGHT_MAX: Final = 128
DUE_PER_PASS: Final = 2000  # timers that are sorted by namespace before the event loop gets a turn
RETRY_S: Final = 1.0
SLEEP_MAX_S: Final = 1.0  # fabric time can jump
# A paused run with so many steps behind it may loop without end. Together, such runs get a tenth of the leader's time.
LONG_RUN_STEPS: Final = 2000
REST_FACTOR: Final = 9
REST_MAX_S: Final = 2.0

RunKey = tuple[str, int]


def sleep_s(due_ms: int | None, *, now_ms: int) -> float | None:
    """Returns the seconds until the due time, at least 1 ms and capped, or None without a due time."""
    return None if due_ms is None else min(max(due_ms - now_ms, 1) / 1000, SLEEP_MAX_S)


class RunScheduler(LeaderLoop):
    def __init__(self, engine: RunEngine) -> None:
        super().__init__(engine.store, "workflow-runs", prepare=engine.index.settle)
        self._engine = engine
        self._busy: set[RunKey] = set()
        self._sending: set[RunKey] = set()  # the busy runs that were taken for their effects
        self._due = FairQueue[RunKey]()
        self._outboxes = FairQueue[RunKey]()
        # Paused runs take turns one at a time, so that loops without end delay other runs by one turn at most.
        self._paused = FairQueue[RunKey]()
        self._turns: set[RunKey] = set()  # one for each namespace, because a turn may compute for seconds
        self._paused_long = FairQueue[RunKey]()
        self._long_turns: set[RunKey] = set()
        self._rest: asyncio.TimerHandle | None = None  # while it runs, no long run gets a turn
        engine.index.on_run.append(self._on_run)

    def _on_run(self, namespace: str, run_id: int, _added: Collection[Entry]) -> None:
        """Notes whether the changed run has effects to deliver, and wakes the scheduler."""
        self._note_outbox((namespace, run_id))
        self.wake()

    def _note_outbox(self, key: RunKey) -> None:
        """Adds the run to the queue of pending outboxes or removes it, according to the index."""
        if (*key, 0) in self._engine.index.members((OUTBOX,)):
            self._outboxes.add(key[0], key)
        else:
            self._outboxes.discard(key[0], key)

    async def run(self) -> None:
        """Settles the index, queues the runs that have effects to deliver, and runs the leader's loop."""
        await self._engine.index.settle()
        for namespace, run_id, _ in self._engine.index.members((OUTBOX,)):
            self._note_outbox((namespace, run_id))
        await super().run()

    async def lead(self, term: int) -> float | None:
        """Starts work on the runs that are due, and returns the delay until the next timer."""
        store = self._engine.store
        for key in self._take_work(store.now_ms()):
            self.spawn(self._work(key), ends_with_term=False)
        return sleep_s(self._engine.index.next_timer_ms(), now_ms=store.now_ms())

    def _take_work(self, now_ms: int) -> list[RunKey]:
        """Returns the runs to work on now, within each namespace's share, and marks them as busy. It skips busy runs:
        `_work` requeues each when it ends."""
        self._sort_due(now_ms)
        found = list[RunKey]()
        busy, sending, turns = (Counter(key[0] for key in keys) for keys in (self._busy, self._sending, self._turns))

        def take(key: RunKey) -> bool:
            """Marks the run as busy and selects it, or returns false if it is already busy."""
            if key in self._busy:
                return False
            self._busy.add(key)
            busy[key[0]] += 1
            found.append(key)
            return True

        while key := self._outboxes.pop_if(lambda namespace: shares.has_room(IN_FLIGHT_MAX // 2, sending, namespace)):
            if take(key):
                self._sending.add(key)
                sending[key[0]] += 1
        while key := self._due.pop_if(lambda namespace: shares.has_room(IN_FLIGHT_MAX, busy, namespace)):
            take(key)
        while key := self._paused.pop_if(lambda namespace: not turns[namespace]):
            if take(key):
                self._turns.add(key)
                turns[key[0]] += 1
        long_turns = {key[0] for key in self._long_turns}
        while self._rest is None and (key := self._paused_long.pop_if(lambda namespace: namespace not in long_turns)):
            if take(key):
                self._long_turns.add(key)
                long_turns.add(key[0])
        return found

    def _sort_due(self, now_ms: int) -> None:
        """Moves the runs whose timers are due into the queues of due, paused and long runs."""
        index = self._engine.index
        for _ in range(DUE_PER_PASS):
            if (key := index.take_due(now_ms)) is None:
                return
            if (*key, 0) not in index.members((PAUSED,)):
                self._due.add(key[0], key)
            else:
                (self._paused_long if self._is_long(key) else self._paused).add(key[0], key)

    def _is_long(self, key: RunKey) -> bool:
        """Returns whether the live run has taken at least `LONG_RUN_STEPS` steps."""
        found = self._engine.live(*key)
        return found is not None and found[1].header.steps >= LONG_RUN_STEPS

    def _end_rest(self) -> None:
        """Ends the pause between turns of long runs, and wakes the loop."""
        self._rest = None
        self.wake()

    async def _work(self, key: RunKey) -> None:
        """Delivers the run's effects and fires its timers in a transaction, then releases the run."""
        loop = asyncio.get_running_loop()
        began_s, rests = loop.time(), key in self._long_turns
        try:
            await self._engine.transact(
                lambda transaction: self._decide(transaction, key), namespace=key[0], linearizable=False
            )
        except CloudlessError as error:
            log.warning("workflows.run_delayed", run=key[1], reason=error.reason, cause=error.message)
            with contextlib.suppress(CloudlessError):  # an effect that must wait does not hold up the run's timers
                await self._engine.transact(
                    lambda transaction: self._tick(transaction, key), namespace=key[0], linearizable=False
                )
            await asyncio.sleep(RETRY_S)
        finally:
            if rests and self._rest is None:
                self._rest = loop.call_later(min(REST_FACTOR * (loop.time() - began_s), REST_MAX_S), self._end_rest)
            for keys in (self._busy, self._sending, self._turns, self._long_turns):
                keys.discard(key)
            self._engine.index.restore_timer(*key)
            self._note_outbox(key)
            self.wake()

    def _decide(self, transaction: Transaction, key: RunKey) -> None:
        """Delivers the run's pending effects, and then ticks it if it is due."""
        effects.deliver(transaction, *key, self._engine.publish)
        self._tick(transaction, key)

    def _tick(self, transaction: Transaction, key: RunKey) -> None:
        """Sends a tick to the run if it is due, but to a paused run only when it has a turn."""
        run = transaction.run(*key)
        if run is None or transaction.full or not is_due(run.header.wake_ms, transaction.now_ms):
            return
        if not run.header.paused or key in self._turns or key in self._long_turns:
            transaction.send(*key, events.Tick())
