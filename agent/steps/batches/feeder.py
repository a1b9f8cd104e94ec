"""Keeps one warm replica busy. It asks for about as many items as it has slots, so a fast device does more."""

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Final, NamedTuple, Protocol

import msgspec
import structlog
from cachetools import FIFOCache

from cloudless.agent.steps.batches.estimates import STALL_S, Cost, Estimates
from cloudless.aio.backoff import Backoff
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core import batches
from cloudless.batch.core.artifacts import Span
from cloudless.core.spec import BatchCommand
from cloudless.errors import CloudlessError, InvalidArgument

log = structlog.get_logger(__name__)

RENEW_S: Final = 2.0  # also how soon it learns that another node has finished an item
POLL_MS: Final = 5000
REPORT_S: Final = 1.0  # results are reported with the next request for items, or after this time
CHECKPOINT_S: Final = 30.0
TICK_S: Final = 0.5
_DRAIN_POLL_S: Final = 0.05
_REMEMBERED_MAX: Final = 4096


class Task(msgspec.Struct, frozen=True):
    """Describes an item as the node got it."""

    run: int
    token: int
    attempt: int
    item: batches.Item
    group: str
    checkpoint: str = ""
    speculative: bool = False


class Collected(NamedTuple):
    status: int | None  # None: its container ended while it ran
    artifact: str = ""
    checkpoint: str = ""
    problem: InvalidArgument | None = None
    unsaved: str = ""  # why its checkpoint was not stored
    void: str = ""  # why the attempt says nothing about the item


class Excess(NamedTuple):
    """Says how an item has used more than it may. `clean_up` is awaited after it ends, before its output is stored."""

    code: str
    message: str
    clean_up: Callable[[], Awaitable[None]] | None = None


class Runner(Protocol):
    """Runs items. Its methods retry what may pass, and `problem` says meanwhile why one makes no progress."""

    @property
    def problem(self) -> str: ...

    @property
    def takes_copies(self) -> bool:
        """Returns whether it can run a copy of another node's item without the network."""

    async def open(self) -> Sequence[tuple[Task, int]]:
        """Prepares the replica, and returns the items that it has, with the slots of those that have started."""

    def listen(self, on_end: Callable[[Task], None]) -> None:
        """Arranges for `on_end` to be called for each item that has ended, or ends."""

    async def stage(self, tasks: Sequence[Task]) -> None:
        """Prepares the items' files, so that they can start. Raises InvalidArgument if they cannot run."""

    def start(self, task: Task, slot: int) -> None: ...

    def stop(self, task: Task) -> None: ...

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]: ...

    async def save_checkpoint(self, task: Task) -> str:
        """Stores the item's checkpoint and returns its span, or an empty string if it has not changed."""

    async def discard(self, tasks: Sequence[Task]) -> None: ...


@dataclass(eq=False, slots=True)
class _Held:
    task: Task
    id: pb.ItemId  # with the attempt under which the coordinators know it now
    speculative: bool
    slot: int = 0
    started_s: float = 0.0
    ran_s: float = 0.0  # without the time for which it was frozen or asleep
    saved_s: float = 0.0  # `ran_s` at its last checkpoint
    duration_s: float = 0.0
    transfer_s: float = 0.0  # for its files, and once it has ended also for its result
    checkpoint: str = ""
    timed_out: bool = False
    excess: Excess | None = None
    unwanted: bool = False
    result: pb.ItemResult = field(default_factory=pb.ItemResult)


@dataclass(eq=False)
class Feeder:
    """Fetches, starts and reports one replica's items. Event loop only. `is_active`: the replica runs and is not
    frozen; `shortage`: why the node takes no items for now, or nothing. Call `changed` when either changes."""

    replica_id: str
    each: BatchCommand
    runner: Runner
    _: KW_ONLY
    exchange: Callable[[pb.ExchangeItemsRequest], Awaitable[pb.ExchangeItemsResponse]]
    slots: Callable[[], int]
    is_active: Callable[[], bool]
    on_start: Callable[[], None] = lambda: None
    on_done: Callable[[], None] = lambda: None
    shortage: Callable[[], str] = lambda: ""

    def __post_init__(self) -> None:
        self._held: dict[tuple[int, int], _Held] = {}
        # Each held item is being staged, or is in one of these.
        self._ready: deque[_Held] = deque()
        self._running: dict[int, _Held] = {}  # by slot
        self._ended: list[_Held] = []
        self._results: list[_Held] = []
        self._staging = self._asked = 0
        self._settled = FIFOCache[tuple[int, int], int](_REMEMBERED_MAX)  # a late response may name them again
        self._estimates = Estimates()
        self._starved = self._must_renew = self._has_had_problem = False
        self._renew_s = self._report_s = 0.0
        self._to_exchange, self._to_poll, self._to_collect = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._tasks = asyncio.TaskGroup()
        self._now_s = asyncio.get_running_loop().time

    @property
    def is_busy(self) -> bool:
        """Returns whether it runs an item that is no copy. Copies take nothing from another batch's share of the
        node."""
        return any(not held.speculative for held in self._running.values())

    @property
    def has_items(self) -> bool:
        """Returns whether an item is being fetched, runs, or has a result to deliver."""
        return bool(self._held)

    @property
    def running(self) -> list[Task]:
        return [held.task for held in self._running.values()]

    @property
    def is_clearing(self) -> bool:
        """Returns whether an item that was stopped for its excess may still hold what it took."""
        return any(held.excess is not None for held in self._held.values())

    def task_of(self, *, run: int, token: int) -> Task | None:
        """Returns the item with this run and token, or None if it has ended or is not here."""
        held = self._held.get((run, token))
        return held.task if held is not None and (not held.slot or self._running.get(held.slot) is held) else None

    def fail(self, task: Task, excess: Excess) -> None:
        """Stops a running item, which has then failed. One that has ended meanwhile keeps its result."""
        for held in list(self._running.values()):
            if held.task is task and held.excess is None:
                held.excess = excess
                self.runner.stop(task)

    async def run(self) -> None:
        """Takes over the replica's items, and then fetches, starts and reports items until cancelled."""
        async with self._tasks as tasks:
            opening = tasks.create_task(self.runner.open())
            while not (await asyncio.wait([opening], timeout=RENEW_S))[0]:
                with contextlib.suppress(CloudlessError):
                    await self._tell_problem()
            for task, slot in opening.result():
                held = self._hold(task)
                if slot:
                    self._occupy(held, slot)
                else:
                    self._ready.append(held)
            self.runner.listen(self._on_end)
            for loop in (self._exchanging, self._polling, self._collecting, self._timing, self._checkpointing):
                tasks.create_task(loop())
            self.changed()

    async def _tell_problem(self) -> None:
        """Reports the runner's problem to the coordinator, or that it is fetching after an earlier one."""
        self._has_had_problem |= bool(self.runner.problem)
        if self._has_had_problem:
            unfit = self.runner.problem or batches.FETCHING
            await self.exchange(pb.ExchangeItemsRequest(replica_id=self.replica_id, unfit=unfit))

    def changed(self) -> None:
        """Starts or returns items, and renews the leases, after the replica's activity or shortage has changed."""
        self._renew_s = 0.0
        self._fill()

    async def drain(self) -> None:
        """Ends the running items, and waits until the coordinators have all results. Call it when the container has
        ended permanently."""
        for held in list(self._running.values()):
            self._on_end(held.task)
        while self._held:
            self._fill()
            await asyncio.sleep(_DRAIN_POLL_S)

    def _hold(self, task: Task) -> _Held:
        """Records that this feeder holds a task, and returns the record."""
        item = pb.ItemId(run=task.run, token=task.token, attempt=task.attempt)
        held = self._held[task.run, task.token] = _Held(task, item, task.speculative)
        return held

    def _ahead(self) -> int:
        """Returns how many items to hold beyond those that run."""
        if self.each.at_most_once or self._is_stalled():
            return 0
        return self._estimates.items_ahead(self.slots())

    def _is_stalled(self) -> bool:
        """Returns whether every slot has had an item, and no copy, for at least STALL_S."""
        running = self._running.values()
        return all(held.ran_s >= STALL_S and not held.speculative for held in running) and len(running) >= self.slots()

    def _lacking(self) -> int:
        """Returns how many more items would fill the slots and the queue before them. The slot of a copy counts as
        free. It lacks none while results pile up, as when the coordinators are away."""
        room, at_work = self.slots() + self._ahead(), self._staging + len(self._ready) + len(self._running)
        if not self.is_active() or self.shortage() or len(self._held) - at_work > 3 * room:
            return 0
        return room - at_work + len(self._copies()) - self._asked

    def _wanted(self) -> int:
        """Returns how many items to ask for. Coordinators refuse an exchange that names more than their limits."""
        return max(0, min(self._lacking(), batches.EXCHANGE_MAX, batches.HELD_MAX - len(self._held) - self._asked))

    def _copies(self) -> list[_Held]:
        """Returns the speculative copies that have a slot, the oldest first."""
        return [held for held in self._running.values() if held.speculative]

    def _give_way(self) -> None:
        """Frees a slot for each item that waits, as far as copies have them. A copy waits for no slot itself."""
        for held in [waiting for waiting in self._ready if waiting.speculative]:
            self._drop(held)
        ending = sum(held.unwanted for held in self._running.values())
        copies = [held for held in reversed(self._copies()) if not held.unwanted]
        for held in copies[: max(0, len(self._ready) + len(self._running) - ending - self.slots())]:
            self._drop(held)

    def _occupy(self, held: _Held, lowest: int = 1) -> None:
        """Gives the item the lowest free slot, and records it as running."""
        held.slot = next(slot for slot in itertools.count(lowest) if slot not in self._running)
        held.started_s, self._running[held.slot] = self._now_s(), held

    def _fill(self) -> None:
        """Starts ready items in the free slots, or returns them if the replica is inactive, and wakes the exchange."""
        is_active, slots = self.is_active(), self.slots()
        while self._ready and is_active and len(self._running) < slots:
            self._occupy(held := self._ready.popleft())
            self.on_start()
            self.runner.start(held.task, held.slot)
        while self._ready and not is_active:
            self._finish(self._ready.pop(), pb.ITEM_OUTCOME_RETURNED, message="its node did not start it")
        if self._ready:
            self._give_way()
        self._to_exchange.set()
        if self._starved:
            self._to_poll.set()

    def _accept(self, items: Sequence[pb.BatchItem]) -> None:
        """Holds the new items from a response, and starts to stage them."""
        plain = []
        for offered in items:
            key = offered.id.run, offered.id.token
            if key in self._held or self._settled.get(key, 0) >= offered.id.attempt:
                continue
            item = batches.item_of(offered.item_json)
            held = self._hold(
                Task(*key, offered.id.attempt, item, offered.group, offered.checkpoint, offered.speculative)
            )
            self._staging += 1
            if item.has_files or offered.checkpoint:  # a download must not delay the others
                self._tasks.create_task(self._stage([held]))
            else:
                plain.append(held)
        if plain:
            self._tasks.create_task(self._stage(plain))

    async def _stage(self, helds: Sequence[_Held]) -> None:
        """Stages the items' files, queues them as ready or fails them, and fills the free slots."""
        began_s = self._now_s()
        try:
            await self.runner.stage([held.task for held in helds])
        except InvalidArgument as error:
            for held in helds:
                self._finish(held, pb.ITEM_OUTCOME_FAILED, code=error.reason, message=error.message)
        else:
            for held in helds:
                held.transfer_s = self._now_s() - began_s
            self._ready += (held for held in helds if not held.unwanted)
            self._forget([held for held in helds if held.unwanted])
        self._staging -= len(helds)
        self._fill()

    def _on_end(self, task: Task) -> None:
        """Frees an ended item's slot, queues the item for collection unless unwanted, and starts the next."""
        held = self._held.get((task.run, task.token))
        if held is None or held.task is not task or self._running.get(held.slot) is not held:
            return
        del self._running[held.slot]
        held.duration_s = self._now_s() - held.started_s
        if held.unwanted:
            self._forget([held])
        else:
            self._estimates.add_duration(held.duration_s)
            self._ended.append(held)
            self._to_collect.set()
        self._fill()

    async def _collecting(self) -> None:
        """Collects the results of ended items in groups, and queues them for the coordinators, until cancelled."""
        while True:
            await self._to_collect.wait()
            if self._ready:
                await asyncio.sleep(self._estimates.gathering_s(waiting=len(self._ready), slots=self.slots()))
            self._to_collect.clear()
            helds, self._ended, began_s = self._ended, [], self._now_s()
            for held in helds:
                if held.excess is not None and held.excess.clean_up is not None:
                    await held.excess.clean_up()
            for held, found in zip(helds, await self.runner.collect([held.task for held in helds]), strict=True):
                held.transfer_s += self._now_s() - began_s
                result_bytes = Span.parse(found.artifact).size if found.artifact else 0
                self._estimates.add_cost(Cost(held.transfer_s, held.task.item.size, result_bytes, found.status == 0))
                held.checkpoint = found.checkpoint or held.checkpoint
                outcome, code, message = self._verdict(held, found)
                message += f"; its checkpoint was not stored: {found.unsaved[:200]}" if found.unsaved else ""
                self._finish(held, outcome, code=code, message=message, artifact=found.artifact)
            self._fill()

    def _verdict(self, held: _Held, found: Collected) -> tuple[pb.ItemOutcome, str, str]:
        """Returns the outcome, error code and message of an item that has ended."""
        if found.void:
            return pb.ITEM_OUTCOME_INTERRUPTED, "Interrupted", found.void
        if held.excess is not None:
            return pb.ITEM_OUTCOME_FAILED, held.excess.code, held.excess.message
        if found.problem is not None:
            return pb.ITEM_OUTCOME_FAILED, found.problem.reason, found.problem.message
        if found.status == 0:
            return pb.ITEM_OUTCOME_SUCCEEDED, "", ""
        if held.timed_out:
            return pb.ITEM_OUTCOME_FAILED, "Timeout", f"it did not finish within {self.each.timeout_ms / 1000:g} s"
        if found.status is None:
            return pb.ITEM_OUTCOME_INTERRUPTED, "Interrupted", "its container ended while it ran"
        code = batches.COMMAND_NOT_FOUND if found.status == 127 else "ExitStatus"
        cause = ", as after a kill for lack of memory" if found.status == 137 else ""
        return pb.ITEM_OUTCOME_FAILED, code, f"it exited with status {found.status}{cause}"

    def _finish(self, held: _Held, outcome: pb.ItemOutcome, **fields: str) -> None:
        """Queues an item's outcome for the coordinators, or forgets the item if it is unwanted or a failed copy."""
        if held.unwanted or (held.speculative and outcome != pb.ITEM_OUTCOME_SUCCEEDED):
            self._forget([held])
            return
        if outcome == pb.ITEM_OUTCOME_SUCCEEDED:
            self.on_done()
        held.result = pb.ItemResult(
            outcome=outcome,
            duration_ms=round(held.duration_s * 1000),
            checkpoint=held.checkpoint,
            artifact=fields.get("artifact", ""),
            code=fields.get("code", ""),
            message=fields.get("message", ""),
        )
        self._report_s = self._report_s if self._results else self._now_s() + REPORT_S
        self._results.append(held)
        self._to_exchange.set()

    def _forget(self, helds: Sequence[_Held]) -> None:
        """Stops holding the items, remembers their attempts as settled, and discards their files."""
        for held in helds:
            key = held.task.run, held.task.token
            del self._held[key]
            self._settled[key] = held.id.attempt
        if helds:
            self._tasks.create_task(self.runner.discard([held.task for held in helds]))

    def _drop(self, held: _Held) -> None:
        """Marks an item as unwanted, and stops or forgets it. An item that is in transfer is dropped afterwards."""
        held.unwanted = True
        if self._running.get(held.slot) is held:
            self.runner.stop(held.task)
        elif held in self._ready:
            self._ready.remove(held)
            self._forget([held])

    def _due_s(self) -> float:
        """Returns when the next exchange is due. Leases of frozen items are not renewed, so others take them over."""
        is_low = len(self._ready) <= self._ahead() // 2
        if self._must_renew or (is_low and not self._starved and self._wanted()) or (self._results and not self._ready):
            return 0.0
        return min(
            self._report_s if self._results else float("inf"), self._renew_s if self.is_active() else float("inf")
        )

    async def _exchanging(self) -> None:
        """Exchanges items with the coordinator whenever that is due, forever, with backoff on errors."""
        backoff = Backoff(first_s=0.1, max_s=RENEW_S)
        while True:
            self._to_exchange.clear()
            if (wait_s := self._due_s() - self._now_s()) > 0:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(wait_s, RENEW_S)):
                        await self._to_exchange.wait()
                continue
            try:
                await self._exchange_once()
            except CloudlessError as error:
                log.debug("batch.exchange_failed", replica=self.replica_id, cause=error.message)
                self._renew_s = 0.0  # the lost response may have had items
                await asyncio.sleep(backoff.fail())
            else:
                backoff.reset()

    async def _exchange_once(self) -> None:
        """Sends results and lease renewals to a coordinator, and takes the new, adopted and unwanted items."""
        sent, limit = self._results[: batches.EXCHANGE_MAX], self._wanted()
        request = pb.ExchangeItemsRequest(replica_id=self.replica_id, limit=limit)
        for held in sent:
            held.result.id.CopyFrom(held.id)
            request.results.append(held.result)
        if self._must_renew or (self.is_active() and self._now_s() >= self._renew_s):
            request.renew, request.unfit, reported = True, self.runner.problem or self.shortage(), set(sent)
            self._must_renew, self._renew_s = False, self._now_s() + RENEW_S
            for held in (other for other in self._held.values() if other not in reported and not other.unwanted):
                request.held.add(id=held.id, speculative=held.speculative, checkpoint=held.checkpoint)
        self._asked += limit
        try:
            response = await self.exchange(request)
        finally:
            self._asked -= limit
        del self._results[: len(sent)]
        self._forget(sent)
        for item_id in response.adopted:
            # A copy that has given way meanwhile keeps its number, so that the item is accepted when it comes again.
            if (known := self._held.get((item_id.run, item_id.token))) is not None and not known.unwanted:
                known.id.attempt, known.speculative = item_id.attempt, False
        for item_id in response.unwanted:
            if (known := self._held.get((item_id.run, item_id.token))) is not None:
                self._drop(known)
        self._accept(response.items)
        self._starved = len(response.items) < limit if limit else self._starved
        self._fill()

    async def _polling(self) -> None:
        """Waits at a coordinator while a slot is idle or has a copy. Only this call gets copies of other nodes' slow
        items, and only for an idle slot."""
        while True:
            await self._to_poll.wait()
            self._to_poll.clear()
            has_free_slot = self._wanted() > 0 and self._lacking() > self._ahead()
            # Until a result is delivered, the node does not know how long a copy would take.
            if not (self._starved and has_free_slot) or self._estimates.awaits_first_cost:
                continue
            request = pb.ExchangeItemsRequest(replica_id=self.replica_id, limit=1, wait_ms=POLL_MS)
            is_idle = self._staging + len(self._running) < self.slots()
            if is_idle and self.runner.takes_copies and (typical := self._estimates.typical()):
                request.typical_ms, request.transfer_ms, request.typical_bytes = typical
            self._asked += 1
            try:
                items = (await self.exchange(request)).items
            except CloudlessError:
                items, self._renew_s = pb.ExchangeItemsResponse().items, 0.0
                await asyncio.sleep(TICK_S)
            finally:
                self._asked -= 1
            self._accept(items)
            self._starved = self._starved and not items
            self._fill()

    async def _timing(self) -> None:
        """Tracks how long items run, stops those that time out, and returns waiting ones when all slots stall. It
        counts ticks, because not every clock stops while a device sleeps."""
        while True:
            before_s = self._now_s()
            await asyncio.sleep(TICK_S)
            for held in self._running.values() if self.is_active() else ():
                held.ran_s += min(self._now_s() - max(before_s, held.started_s), 4 * TICK_S)
                if 0 < self.each.timeout_ms <= held.ran_s * 1000 and not held.timed_out:
                    held.timed_out = True
                    self.runner.stop(held.task)
            while self._ready and self._is_stalled():
                self._finish(self._ready.pop(), pb.ITEM_OUTCOME_RETURNED, message="its node had no free slot")

    async def _checkpointing(self) -> None:
        """Saves the running items' checkpoints periodically, and once when the replica is frozen, as another node is
        about to take its items."""
        while True:
            await asyncio.sleep(TICK_S)
            for held in list(self._running.values()):
                if held.ran_s - held.saved_s > (CHECKPOINT_S if self.is_active() else 0) and not held.speculative:
                    held.saved_s = held.ran_s
                    if span := await self.runner.save_checkpoint(held.task):
                        held.checkpoint, self._must_renew = span, True
                        self._to_exchange.set()
