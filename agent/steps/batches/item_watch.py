"""Fails the item that exceeds its scratch space or brings its node under pressure, and spares the others.

A node takes no items while a disk is below the level that ends pressure. Halfway from there to the threshold, the item
that has filled it is stopped, so that the node does not come under pressure. Items are measured only then, or if they
have a limit of their own.
"""

import asyncio
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import Final, Protocol

from cloudless.agent.core import pressure
from cloudless.agent.core.pressure import Limits, Reading, Resource, Shortage
from cloudless.agent.steps.batches.feeder import TICK_S, Excess, Feeder, Task
from cloudless.agent.steps.batches.usage import Meter, Scratch
from cloudless.core.syntax.quantity import format_bytes

SCRATCH_EXCEEDED: Final = "ScratchExceeded"
OUT_OF_MEMORY: Final = "OutOfMemory"
_STOP_PERMILLE: Final = 1_250  # of the threshold of disk pressure
_BLAMED_MEMORY_BYTES_MIN: Final = 32 * 2**20
_BLAMED_DIVISOR: Final = 10  # items that hold less than this fraction of a disk's threshold have not filled it
_SHARE_OF_TIME: Final = 0.05  # the largest fraction of time spent measuring


class Gauges(Protocol):
    """Gives the readings and limits of the watch for node pressure. `read` blocks."""

    def read(self) -> Reading: ...

    def limits(self) -> Limits: ...


@dataclass(eq=False)
class ItemWatch:
    """Watches one replica's items. Event loop only. `shortage` says why the node takes no items. `evict` evicts the
    replica for a given cause. `reclaim` blocks, and frees the space that caches hold on a short disk."""

    feeder: Feeder
    meter: Meter
    gauges: Gauges
    _: KW_ONLY
    evict: Callable[[str], object]
    reclaim: Callable[[], int] = int

    def __post_init__(self) -> None:
        self.shortage = ""
        self._reading: Reading | None = None
        self._before: dict[Task, Reading] = {}  # the last reading before each running item started, the oldest first
        self._measure_s = 0.0  # when the items may be measured again
        self._has_checked_tmp = False  # during this shortage

    async def run(self) -> None:
        """Checks the disks and the items every tick, until cancelled."""
        while True:
            await asyncio.sleep(TICK_S)
            await self.check()

    async def check(self) -> None:
        """Updates `shortage`, and fails the items that exceed their scratch space or have filled a disk."""
        feeder, now_s = self.feeder, asyncio.get_running_loop().time
        known, was_short = set(self._before), bool(self.shortage)
        reading, limits = await self._read(), self.gauges.limits()
        if short := pressure.shortages(reading, limits, permille=pressure.RELEASE_PERMILLE):
            self.shortage = self.shortage or _described(short[0])  # each new text costs the coordinators a write
        else:
            self.shortage, self._has_checked_tmp = "", False
        if bool(self.shortage) != was_short:
            feeder.changed()
        if short and not (self._before or self._has_checked_tmp):
            self._has_checked_tmp = True
            if _amount(short[0], await self.meter.stray(())) >= _least(short[0]):  # only a new container is rid of it
                self.evict("the node is low on disk, and items of the batch have left files in /tmp")
        began_s = now_s()
        critical = pressure.shortages(reading, limits, permille=_STOP_PERMILLE)
        # A disk that has just become short cannot wait for the next turn.
        if began_s < self._measure_s and (was_short or not critical):
            return
        if feeder.each.scratch_bytes and (older := [task for task in self._before if task in known]):
            await self._enforce_limit(older)
        if critical:
            await self._blame_for_disk(critical[0])
        self._measure_s = began_s + (now_s() - began_s) / _SHARE_OF_TIME

    async def evicting(self, resource: Resource) -> None:
        """Fails the item that has caused the coming eviction, if one has."""
        reading = await self._read()
        if resource is Resource.MEMORY:
            await self._blame_for_memory(reading)
        elif short := pressure.shortages(reading, self.gauges.limits()):
            await self._blame_for_disk(short[0])

    async def _read(self) -> Reading:
        """Reads the gauges, reclaiming cache if resources are short, and records new items' baselines."""
        reading = await asyncio.to_thread(self.gauges.read)
        is_short = pressure.shortages(reading, self.gauges.limits(), permille=pressure.RELEASE_PERMILLE)
        if is_short and await asyncio.to_thread(self.reclaim) > 0:
            reading = await asyncio.to_thread(self.gauges.read)
        self._before = {task: self._before.get(task, self._reading or reading) for task in self.feeder.running}
        self._reading = reading
        return reading

    async def _enforce_limit(self, tasks: list[Task]) -> None:
        """Fails each item that has written more than its scratch limit."""
        limit_bytes = self.feeder.each.scratch_bytes
        for task, scratch in (await self.meter.scratch(tasks)).items():
            if scratch.size_bytes > limit_bytes:
                what = f"it wrote {_size(scratch.size_bytes)}, and its scratch space is {format_bytes(limit_bytes)}"
                self._fail(task, f"{what}; raise --scratch, or write less")

    async def _blame_for_disk(self, shortage: Shortage) -> None:
        """Fails the item that caused a disk shortage, if one is clearly responsible."""
        if not (tasks := list(self._before)) or self.feeder.is_clearing:
            return
        volumes = (volume for volume in self._before[tasks[0]].volumes if volume.device == shortage.volume.device)
        before = next(volumes, shortage.volume)
        lost = (before.inodes_free if shortage.of_inodes else before.free_bytes) - shortage.free
        used = {task: _amount(shortage, scratch) for task, scratch in (await self.meter.scratch(tasks)).items()}
        if (stray := _amount(shortage, await self.meter.stray(tasks))) >= _least(shortage):
            # Files in /tmp do not show whose they are. They count for the item that has written most elsewhere.
            activity = await self.meter.activity(tasks)
            elsewhere = {task: max(0, activity[task].written_bytes - used[task]) for task in tasks}
            writer = max(tasks, key=elsewhere.__getitem__)
            used[writer] += min(stray, elsewhere[writer])
        if (task := pressure.culprit(used, lost=lost, least=_least(shortage))) is None:
            return
        size = f"{used[task]:,} files" if shortage.of_inodes else _size(used[task])
        what = f"it wrote {size}, which is more scratch space than its node can spare"
        self._fail(task, f"{what}; {_fewer(tasks, '--jobs')}free some of that disk, or choose other nodes with -l")

    async def _blame_for_memory(self, reading: Reading) -> None:
        """Fails the item that caused a memory shortage, if one is clearly responsible."""
        if not (tasks := list(self._before)):
            return
        lost = self._before[tasks[0]].memory_available_bytes - reading.memory_available_bytes
        used = {task: activity.memory_bytes for task, activity in (await self.meter.activity(tasks)).items()}
        if (task := pressure.culprit(used, lost=lost, least=_BLAMED_MEMORY_BYTES_MIN)) is not None:
            what = f"it used {_size(used[task])} of memory, which is more than its node can spare"
            remedy = f"{_fewer(tasks, '--memory')}free some memory there, or choose other nodes with -l"
            self.feeder.fail(task, Excess(OUT_OF_MEMORY, f"{what}; {remedy}"))

    def _fail(self, task: Task, message: str) -> None:
        """Fails an item for exceeding its scratch space, with a callback that frees that space."""
        self.feeder.fail(task, Excess(SCRATCH_EXCEEDED, message, partial(self.meter.free, task)))


def _amount(shortage: Shortage, scratch: Scratch) -> int:
    """Returns the scratch use in the unit of the shortage: inodes or bytes."""
    return scratch.inodes if shortage.of_inodes else scratch.size_bytes


def _least(shortage: Shortage) -> int:
    """Returns the least amount that an item must hold to be blamed for the shortage."""
    return max(1, shortage.threshold // _BLAMED_DIVISOR)


def _fewer(tasks: list[Task], flag: str) -> str:
    """Returns the advice to run fewer items at a time with this flag, or nothing if only one runs."""
    return f"run fewer items at a time with {flag}, " if len(tasks) > 1 else ""


def _described(shortage: Shortage) -> str:
    """Returns the message that the disk is short, with the free amount needed to take items again."""
    needed = shortage.threshold * pressure.RELEASE_PERMILLE // 1000
    amount = f"{needed:,} inodes" if shortage.of_inodes else _size(needed)
    return f"its disk has less than {amount} free; it takes items again when it has more"


def _size(size_bytes: int) -> str:
    """Formats a size, rounded up, so that it never reads as within a limit that it exceeds."""
    unit = 2**20 if size_bytes >= 2**20 else 2**10
    return format_bytes(-(-size_bytes // unit) * unit)
