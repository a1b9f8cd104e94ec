"""Orders the lines of many sources, in bounded memory and without reading more segments than needed."""

import asyncio
import heapq
from collections.abc import AsyncGenerator, Coroutine, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.aio.tasks import cancel_all
from cloudless.coordinator.storage.logs.segments import TIME_MS_MAX, Duplicates, Line, weight

TAIL_BYTES_MAX: Final = 16 * 2**20
_BATCH_LINES: Final = 1000
_SEGMENTS_AT_ONCE: Final = 4
_END: Final = TIME_MS_MAX + 1

# Yields matching lines, with a time that none of its later lines precedes. It raises no CloudlessError.
Batches = AsyncGenerator[tuple[list[Line], int]]


@dataclass(eq=False, slots=True)
class Source:
    """Describes a source of lines, with bounds on their times. A node's log has no bounds."""

    batches: Batches
    first_ms: int = -1
    last_ms: int = _END


async def in_order(sources: Sequence[Source]) -> AsyncGenerator[list[Line]]:
    """Yields the lines of all sources in order, without duplicates. It always reads the sources that are furthest
    behind."""
    behind = [(source.first_ms, place) for place, source in enumerate(sources)]
    heapq.heapify(behind)
    pool: list[Line] = []
    duplicates = Duplicates()

    async def advance(place: int) -> None:
        """Reads the next batch of one source into the pool."""
        if (batch := await anext(sources[place].batches, None)) is not None:
            for line in batch[0]:
                heapq.heappush(pool, line)
            heapq.heappush(behind, (batch[1], place))

    while behind:
        places = [heapq.heappop(behind)[1]]
        while behind and behind[0][0] < 0:  # nodes are dialled together, because a dead one takes seconds
            places.append(heapq.heappop(behind)[1])
        await _together(map(advance, places))
        floor_ms = behind[0][0] if behind else _END
        while pool and pool[0].time_ms < floor_ms:
            lines: list[Line] = []
            while pool and pool[0].time_ms < floor_ms and len(lines) < _BATCH_LINES:
                lines.append(heapq.heappop(pool))
            yield duplicates.dropped(lines)


async def last(sources: Iterable[Source], count: int) -> list[Line]:
    """Returns the last `count` lines, or as many of them as fit into `TAIL_BYTES_MAX`."""
    kept: list[Line] = []
    added_bytes, oldest_ms = 0, -1  # no line before `oldest_ms` can be among the last

    def trim() -> None:
        """Reduces `kept` to the last lines that fit, and raises `oldest_ms` once it is full."""
        nonlocal added_bytes, oldest_ms
        lines, room = Duplicates().dropped(sorted(kept)), TAIL_BYTES_MAX
        start = len(lines)
        while start and len(lines) - start < count and (room := room - weight((lines[start - 1],))) >= 0:
            start -= 1
        kept[:], added_bytes = lines[start:], 0
        if len(kept) == count or room < 0:
            oldest_ms = kept[0].time_ms if kept else _END

    async def take(source: Source) -> None:
        """Adds the source's lines that may be among the last to `kept`."""
        nonlocal added_bytes
        async for lines, _ in source.batches:
            newer = [line for line in lines if line.time_ms >= oldest_ms]
            kept.extend(newer)
            if (added_bytes := added_bytes + weight(newer)) > TAIL_BYTES_MAX // 4:
                trim()

    waiting = sorted(sources, key=lambda source: source.last_ms)
    while waiting and waiting[-1].last_ms >= oldest_ms:
        now = [waiting.pop()]
        while waiting and (waiting[-1].last_ms == _END or (len(now) < _SEGMENTS_AT_ONCE and now[0].last_ms < _END)):
            now.append(waiting.pop())
        await _together(take(source) for source in now if source.last_ms >= oldest_ms)
        if added_bytes or not count:
            trim()
    return kept


async def _together(calls: Iterable[Coroutine[object, object, None]]) -> None:
    """Runs the calls concurrently, and cancels the rest if one fails."""
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_all(tasks)
