"""Repairs, compares and scrubs a holder's chunks, in its storage process."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.agent.storage.interfaces import ChunkStore, Coordinators, Holders, StorageView, Terms
from cloudless.agent.storage.maintenance import Schedule
from cloudless.agent.storage.repair.batches import Batch
from cloudless.agent.storage.repair.comparison import Comparison
from cloudless.agent.storage.repair.pacing import Pacer
from cloudless.agent.storage.repair.scrub import Scrubber
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import repair_pb2 as pb
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

COMPARE_INTERVAL_S: Final = 86_400.0
_LOOK_INTERVAL_S: Final = 60.0
_TRASH_INTERVAL_S: Final = 3600.0


class RepairWorker:
    def __init__(
        self,
        view: StorageView,
        coordinators: Coordinators,
        holders: Holders,
        store: ChunkStore,
        terms: Terms,
        rng: random.Random,
        done: Schedule | None = None,
    ) -> None:
        self._view, self._coordinators, self._holders, self._store = view, coordinators, holders, store
        self._terms, self._rng = terms, rng
        self._comparison = Comparison(view, coordinators, store)
        self._scrubber = Scrubber(view, coordinators, store, terms)
        self._pacer = Pacer()
        self._orders = pb.PollRepairResponse()
        self._has_orders = asyncio.Event()
        self._sweep_changed, self._scrub_changed = asyncio.Event(), asyncio.Event()
        self._finished = 0  # the last finished batch
        self._compared: tuple[int, float] | None = None  # the last compared sweep, and when the next is due
        self._emptied_s: float | None = None
        self._unfinished: set[str] = set()  # the steps that are running, or wait for a retry
        if done is not None:  # by the previous process
            self._finished, self._compared = done.batch, (done.sweep, done.compare_at_s)

    def idle(self) -> Schedule | None:
        """Returns the progress to pass on to the next storage process, or None while work is running or due."""
        if self._unfinished or self._compared is None or (scrub := self._scrubber.progress) is None:
            return None
        done = Schedule(
            batch=self._finished,
            sweep=self._compared[0],
            compare_at_s=self._compared[1],
            scrub_request=scrub.request,
            scrub_started_at_ms=scrub.started_at_ms,
            scrubbing=scrub.running,
        )
        now_s, resting = asyncio.get_running_loop().time(), bool(self._terms.resting)
        return None if done.due(self._orders, now_ms=self._view.now_ms(), monotonic_s=now_s, resting=resting) else done

    async def run(self) -> None:
        """Runs repair, damage reporting, comparison and scrubbing concurrently. Never returns."""
        async with asyncio.TaskGroup() as group:
            for step in (self._repair, self._report_damage, self._compare, self._scrub):
                group.create_task(self._repeat(step))

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        """Runs `step` in an endless loop, and backs off after a CloudlessError or OSError."""
        backoff, cause = Backoff(first_s=0.5, max_s=30.0), ""
        while True:
            try:
                await step()
                backoff.reset()
                cause = ""
            except (CloudlessError, OSError) as error:
                if str(error) != cause:
                    log.warning("repair.step_failed", step=step.__name__.lstrip("_"), cause=str(error))
                await asyncio.sleep(backoff.fail() * self._rng.uniform(0.5, 1.0))
                cause = str(error)

    async def _repair(self) -> None:
        """Polls a coordinator for repair orders, runs their batch, if any, and reports its result."""
        known = self._orders
        request = pb.PollRepairRequest(
            wait=self._has_orders.is_set(), batch=self._finished, sweep=known.sweep, scrub=known.scrub
        )
        orders = self._orders = await self._coordinators.call("RepairService/PollRepair", request)
        self._has_orders.set()
        if orders.sweep != known.sweep:
            self._sweep_changed.set()
        if orders.scrub != known.scrub:
            self._scrub_changed.set()
        if not orders.batch:
            return
        listed = {source.name for source in orders.sources if source.node_id == self._view.node_id}
        absent: list[bytes] = []
        batch = Batch(
            orders,
            self._view,
            self._holders,
            self._store,
            self._terms,
            pacer=self._pacer,
            rng=self._rng,
            suspect=absent.append,
        )
        names = await batch.run()
        for name in absent:
            if name in listed and name not in names:
                await self._comparison.absent(name)
        report = pb.FinishRepairRequest(batch=orders.batch, names=names)
        await self._coordinators.call("RepairService/FinishRepair", report)
        self._finished = orders.batch

    async def _report_damage(self) -> None:
        """Waits for damaged chunks, reports each as absent, and deletes its damaged file."""
        for name in await self._store.damaged():
            self._unfinished.add("damage")
            await self._comparison.absent(name)
            await self._store.discard_damaged([name])
        self._unfinished.discard("damage")

    async def _compare(self) -> None:
        """Compares the stored chunks with the coordinators' records and empties the trash, when each is due. The first
        comparison ignores the owner's hours: until then, lost files count as copies."""
        await self._has_orders.wait()
        self._sweep_changed.clear()
        self._unfinished.add("comparison")
        orders, now_s = self._orders, asyncio.get_running_loop().time()
        compared = self._compared
        if compared is None or (not self._terms.resting and (compared[0] != orders.sweep or now_s >= compared[1])):
            await self._comparison.everything()
            self._compared = orders.sweep, now_s + COMPARE_INTERVAL_S * self._rng.uniform(0.75, 1.0)
        # Must follow the comparison, which recovers from the trash the chunks that a restored backup needs.
        due = self._emptied_s is None or now_s - self._emptied_s >= _TRASH_INTERVAL_S
        if due and self._orders.trash_retention_ms and self._compared and self._compared[0] == self._orders.sweep:
            await self._store.empty_trash(self._view.now_ms() - self._orders.trash_retention_ms)
            self._emptied_s = now_s
        self._unfinished.discard("comparison")
        await wait_for_event(self._sweep_changed, _LOOK_INTERVAL_S)

    async def _scrub(self) -> None:
        """Runs one scrubber step, then waits for a new scrub order or the next check."""
        await self._has_orders.wait()
        self._scrub_changed.clear()
        self._unfinished.add("scrub")
        await self._scrubber.step(lambda: self._orders)
        self._unfinished.discard("scrub")
        await wait_for_event(self._scrub_changed, _LOOK_INTERVAL_S)
