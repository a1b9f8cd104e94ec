"""Implements the generic reconcile loop, which watches the store, calls a reconciler and proposes its commands.

    watch the store -> mark keys dirty -> plan = reconcile(state, key, now_ms, seed) -> propose its commands

The loop is level-triggered: a plan depends only on the latest state, so missed, duplicate or late triggers are
harmless, and the loop can be stopped and started at any point. It runs while this coordinator is the leader and stops
as soon as leadership is lost. Proposals carry the term, so the log rejects plans from a deposed leader. A reconcile
function is pure and never waits; everything that can fail or wait is in this module.
"""

import asyncio
import dataclasses
import random
from collections.abc import Callable, Iterable
from typing import Any, Protocol

import structlog
from opentelemetry import trace
from prometheus_client import Counter, Gauge, Histogram

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.store.leader_loop import LEADERSHIP_LOST, LeaderLoop
from cloudless.coordinator.store.store import Batch, Snapshot, Store
from cloudless.coordinator.store.watch import TAKEN_MAX
from cloudless.errors import CloudlessError, Compacted, Unavailable, WatchLagged
from cloudless.observe import tracing

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.reconcile")

QUEUE_DEPTH = Gauge("cloudless_reconcile_queue_depth", "Keys waiting to be reconciled.", ["loop"])
SECONDS = Histogram(
    "cloudless_reconcile_duration_seconds",
    "Duration of one reconcile, excluding its proposals.",
    ["loop"],
    buckets=(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 1),
)
RUNS = Counter("cloudless_reconcile_total", "Reconciles by result.", ["loop", "result"])

BACKOFF_MS_MIN = 100
BACKOFF_MS_MAX = 30_000
# Bounds on the wake-up delay. They prevent an endless sleep after a clock jump, and a busy loop on a past deadline.
WAKE_MS_MIN = 20
WAKE_MS_MAX = 60_000
# After this many consecutive plans with changes, a key is considered to be oscillating. Plans are bounded in size
# (core.reconcile.plan_builder), so a workload on 100 000 nodes legitimately takes several hundred.
UNSETTLED_PLANS = 2000
CONCURRENCY = 8  # maximum number of keys with proposals in flight
_KEYS_PER_TURN = 2000
_SHORT_S = 0.005  # no pause follows a plan that took at most this long
_REST = 3.0  # after a longer plan, yield to a busy event loop for up to this multiple of its duration
_PROBE_S = 0.001  # the event loop is idle if a sleep of this length returns within `_SHORT_S`
_LONG_S = 0.02
_REST_SETTLED = 8.0  # a key whose empty plan took over `_LONG_S` waits this multiple of that duration


class Key(Protocol):
    """Identifies a resource to reconcile: a str or a tuple of them. Ordered, so that a seed reproduces a run."""

    def __lt__(self, other: Any, /) -> bool: ...
    def __hash__(self) -> int: ...


class Plan(Protocol):
    @property
    def commands(self) -> tuple[Any, ...]:
        """Returns the commands to propose, in order; empty if the key has converged. A `planned_at_index` field is set
        to the index of the state that the plan was based on."""
        ...

    @property
    def wake_at_ms(self) -> int | None:
        """Returns the fabric time at which to reconcile again even without a change, or None."""
        ...


type Reconcile[S, K] = Callable[[S, K, int, int], Plan]
"""(state, key, now_ms, seed) -> plan. Pure; an exception is a bug, and is retried with backoff. `now_ms` is the time of
the fabric (`Store.now_ms`)."""


class ReconcileLoop[S, K: Key](LeaderLoop):
    """Reconciles one kind of key. Event loop only."""

    def __init__(
        self,
        store: Store[S],
        *,
        name: str,
        dirty: Callable[[Batch[S]], Iterable[K]],
        all_keys: Callable[[S], Iterable[K]],
        reconcile: Reconcile[S, K],
        rng: random.Random,
        actor: str,
        concurrency: int = CONCURRENCY,
        seconds: Callable[[], float] | None = None,
        describe: Callable[[Any], tracing.Attributes] = lambda plan: {},
        exclusive: Callable[[Any], bool] = lambda plan: False,
    ) -> None:
        """`dirty` returns the keys that a batch may affect and `all_keys` all keys of a state, both in processing
        order. `rng` supplies seeds and jitter. `actor` is written to the log (`system/reconciler`). `name` labels
        metrics and log lines. `seconds` defaults to the store's timer. `describe` returns a plan's span attributes. An
        `exclusive` plan would conflict with others, so planning waits until it is applied."""
        super().__init__(store, name)
        self._store = store
        self._dirty_of = dirty
        self._all_keys = all_keys
        self._reconcile = reconcile
        self._rng = rng
        self._actor = actor
        self._concurrency = concurrency
        self._seconds = seconds or store.seconds
        self._describe = describe
        self._exclusive = exclusive
        self._queue: _WorkQueue[S, K] | None = None
        self._began_s = 0.0

    def begin_term(self) -> None:
        """Creates a new work queue for this term of leadership, and starts its watch of the store."""
        log.info("reconcile.started", loop=self.name)
        self._queue, self._began_s = _WorkQueue(self), asyncio.get_running_loop().time()
        self.spawn(self._queue.watch())

    def led_ms(self) -> int:
        """Returns how long this term has lasted."""
        return round((asyncio.get_running_loop().time() - self._began_s) * 1000)

    def end_term(self) -> None:
        assert self._queue is not None
        log.info("reconcile.stopped", loop=self.name)
        self._queue.close()
        self._queue = None

    async def lead(self, term: int) -> None:
        """Reconciles the keys in the work queue."""
        assert self._queue is not None
        await self._queue.drain()

    def on_bug(self, error: Exception) -> None:
        log.error("reconcile.bug", loop=self.name, exc_info=error)

    def mark(self, key: K) -> None:
        """Requests a reconcile of this key for a change outside the store, such as an in-memory observation. Does
        nothing on a follower: a new leader reconciles every key anyway."""
        if self._queue is not None:
            self._queue.mark(key)


class _WorkQueue[S, K: Key]:
    """Holds the dirty keys and the timers of one term."""

    def __init__(self, owner: ReconcileLoop[S, K]) -> None:
        self._owner = owner
        self._term = owner.term
        self._dirty: dict[K, None] = {}  # in the order of marking
        self._busy: set[K] = set()  # keys with proposals in flight, or being throttled
        self._again: set[K] = set()  # busy keys that were marked again
        self._causes: dict[K, str] = {}  # traceparent of the entry that marked each key
        self._exclusive: asyncio.Task[None] | None = None  # the task proposing an exclusive plan
        self._timers: dict[K, asyncio.TimerHandle] = {}
        self._failures: dict[K, int] = {}
        self._streaks: dict[K, int] = {}
        self._slots = asyncio.Semaphore(owner._concurrency)
        self._depth = QUEUE_DEPTH.labels(owner.name)
        self._duration = SECONDS.labels(owner.name)
        self._loop = asyncio.get_running_loop()

    def close(self) -> None:
        """Cancels all timers, and sets the queue's depth metric to zero."""
        for timer in self._timers.values():
            timer.cancel()
        self._depth.set(0)

    def mark(self, key: K, cause: str | None = None) -> None:
        """Queues a key. `cause` is the traceparent, possibly empty, of the triggering log entry; None for other
        triggers."""
        if cause is not None and not self._causes.get(key):
            self._causes[key] = cause
        if key in self._busy:
            self._again.add(key)
        elif key not in self._dirty:
            self._dirty[key] = None
            self._depth.set(len(self._dirty))
            self._owner.wake()

    def _mark_later(self, key: K, delay_ms: int) -> None:
        """Schedules the key to be queued after the delay, replacing its earlier timer."""
        self._cancel_timer(key)
        self._timers[key] = self._loop.call_later(delay_ms / 1000, self._due, key)

    def _due(self, key: K) -> None:
        """Forgets the key's fired timer, and queues the key."""
        self._timers.pop(key, None)
        self.mark(key)

    def _cancel_timer(self, key: K) -> None:
        timer = self._timers.pop(key, None)
        if timer is not None:
            timer.cancel()

    async def watch(self) -> None:
        """Watches the store for the whole term, and relists if the watch fails."""
        while True:
            try:
                await self._list_and_watch()
            except (WatchLagged, Compacted) as error:
                log.warning("reconcile.relist", loop=self._owner.name, cause=error.message)
            except Unavailable:  # the store closed or failed; the store's owner also stops this loop
                return
            except Exception as error:
                log.error("reconcile.watch_failed", loop=self._owner.name, exc_info=error)
                await asyncio.sleep(BACKOFF_MS_MAX / 1000)

    async def _list_and_watch(self) -> None:
        """Marks every key of the state, then the keys that each commit affects."""
        owner = self._owner
        snapshot = owner._store.snapshot
        watch = owner._store.watch(snapshot.index)
        try:
            for count, key in enumerate(owner._all_keys(snapshot.state), start=1):
                self.mark(key)
                if count % _KEYS_PER_TURN == 0:
                    await asyncio.sleep(0)
            while batches := await watch.several():
                for batch in batches:
                    for key in owner._dirty_of(batch):
                        self.mark(key, batch.traceparent)
                if len(batches) == TAKEN_MAX:  # reading buffered batches does not yield to the event loop
                    await asyncio.sleep(0)
        finally:
            watch.close()

    async def drain(self) -> None:
        """Plans one key at a time, yielding to the event loop in between. After a long plan, pending work such as
        heartbeats runs before the next plan."""
        while self._dirty:
            await self._slots.acquire()
            key = next(iter(self._dirty))
            del self._dirty[key]
            self._depth.set(len(self._dirty))
            began = self._owner._seconds()
            if not self._plan(key):
                self._slots.release()
            took_s = self._owner._seconds() - began
            if took_s > _LONG_S and key not in self._busy:
                self._busy.add(key)
                self._owner.spawn(self._rest(key, _REST_SETTLED * took_s))
            if (proposing := self._exclusive) is not None:
                self._exclusive = None
                await asyncio.wait([proposing])
            await (self._until_idle(_REST * took_s) if took_s > _SHORT_S else asyncio.sleep(0))

    async def _rest(self, key: K, rest_s: float) -> None:
        """Throttles one key, so that its changes coalesce into one plan, even if thousands of replicas report. Other
        keys are not delayed."""
        await asyncio.sleep(rest_s)
        self._busy.discard(key)
        self._resume(key)

    async def _until_idle(self, limit_s: float) -> None:
        """Waits until the event loop is not busy, for at most `limit_s`."""
        seconds = self._owner._seconds
        until_s = seconds() + limit_s
        while (began := seconds()) < until_s:
            await asyncio.sleep(_PROBE_S)
            if seconds() - began < _SHORT_S:
                return

    def _plan(self, key: K) -> bool:
        """Reconciles a key. Returns True if its proposals are now in flight and hold a slot."""
        owner = self._owner
        snapshot = owner._store.snapshot
        self._cancel_timer(key)
        cause = self._causes.pop(key, None)
        began = owner._seconds()
        try:
            plan = owner._reconcile(snapshot.state, key, owner._store.now_ms(), owner._rng.getrandbits(63))
        except Exception as error:
            log.error("reconcile.failed", loop=owner.name, key=str(key), index=snapshot.index, exc_info=error)
            self._retry(key, "bug")
            return False
        finally:
            took_s = owner._seconds() - began
            self._duration.observe(took_s)
        if not plan.commands:
            RUNS.labels(owner.name, "settled").inc()
            self._failures.pop(key, None)
            self._streaks.pop(key, None)
            self._wake_at(key, plan.wake_at_ms)
            return False
        self._busy.add(key)
        with tracing.span(tracer, f"reconcile {owner.name}", parent=cause, took_s=took_s) as span:
            if span.is_recording():
                span.set_attributes({"key": str(key), "index": snapshot.index, **owner._describe(plan)})
            proposing = self._owner.spawn(self._propose(key, plan, snapshot))  # inherits the span as its parent
        if owner._exclusive(plan):
            self._exclusive = proposing
        return True

    async def _propose(self, key: K, plan: Plan, snapshot: Snapshot[S]) -> None:
        """Proposes the plan's commands, and then records progress or schedules a retry."""
        owner = self._owner
        changed = False
        refusal: Exception | None = None
        try:
            for command in plan.commands:
                result = await owner._store.propose(
                    _at_index(command, snapshot.index), actor=owner._actor, term=self._term
                )
                changed = changed or result.changed != "unchanged"
        except Exception as error:
            refusal = error
        finally:
            self._busy.discard(key)
            self._slots.release()
        if isinstance(refusal, CloudlessError) and refusal.reason == LEADERSHIP_LOST:
            RUNS.labels(owner.name, "superseded").inc()  # this loop is stopped; the next leader reconciles every key
        elif isinstance(refusal, CloudlessError):
            log.info(
                "reconcile.refused",
                loop=owner.name,
                key=str(key),
                index=snapshot.index,
                reason=refusal.reason,
                cause=refusal.message,
            )
            self._retry(key, "refused")
        elif refusal is not None:
            log.error("reconcile.failed", loop=owner.name, key=str(key), index=snapshot.index, exc_info=refusal)
            self._retry(key, "bug")
        elif not changed:
            self._retry(key, "unchanged")
        else:
            RUNS.labels(owner.name, "changed").inc()
            self._failures.pop(key, None)
            self._progress(key, plan.wake_at_ms)

    def _progress(self, key: K, wake_at_ms: int | None) -> None:
        """Schedules a key's next reconcile after a change, with backoff if it keeps changing."""
        streak = self._streaks[key] = self._streaks.get(key, 0) + 1
        if streak > UNSETTLED_PLANS:
            if streak == UNSETTLED_PLANS + 1:
                log.warning("reconcile.unsettled", loop=self._owner.name, key=str(key), plans=streak)
            self._again.discard(key)
            self._back_off(key, streak - UNSETTLED_PLANS)
            return
        self._wake_at(key, wake_at_ms)
        self._resume(key)

    def _retry(self, key: K, result: str) -> None:
        """Counts the failure, and schedules the key again after a backoff, in the same trace."""
        RUNS.labels(self._owner.name, result).inc()
        failures = self._failures[key] = self._failures.get(key, 0) + 1
        self._causes.setdefault(key, tracing.traceparent())  # keep the retry in the same trace
        self._back_off(key, failures)
        self._resume(key)

    def _resume(self, key: K) -> None:
        """Requeues the key immediately if it was marked while busy."""
        if key in self._again:
            self._again.discard(key)
            self.mark(key)

    def _back_off(self, key: K, attempt: int) -> None:
        """Schedules the key again after an exponential delay with jitter."""
        ceiling = exponential_delay(attempt - 1, first=BACKOFF_MS_MIN, limit=BACKOFF_MS_MAX)
        self._mark_later(key, round(ceiling * self._owner._rng.uniform(0.5, 1.0)))

    def _wake_at(self, key: K, at_ms: int | None) -> None:
        """Schedules the key for that time within bounds on the delay, and does nothing for None."""
        if at_ms is not None:
            delay_ms = at_ms - self._owner._store.now_ms()
            self._mark_later(key, min(max(delay_ms, WAKE_MS_MIN), WAKE_MS_MAX))


def _at_index(command: Any, index: int) -> Any:
    """Returns the command with `planned_at_index` set to `index`, if it has that field and it is 0."""
    if getattr(command, "planned_at_index", None) == 0:
        return dataclasses.replace(command, planned_at_index=index)
    return command
