"""Queues the chunks for one destination, and delivers them in order, at least once.

Chunks wait in memory. Only those that are undelivered at a checkpoint, or exceed the memory limit, are written to the
directory, compressed. Beyond the size limit, the oldest are dropped.
"""

import asyncio
import contextlib
import os
import re
import zlib
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec
import structlog

from cloudless.agent import metrics
from cloudless.agent.logs.chunks import LogChunk
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import run_to_completion, wait_for_event
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.host.files import make_private_directory, write_private
from cloudless.host.trees import remove_tree

log = structlog.get_logger(__name__)

BATCH_BYTES_MAX: Final = 1024 * 1024  # as `LogChunk.cost_bytes`; Loki and the OTLP collector accept 4 MiB
RETRY_S_MAX: Final = 60.0
_MEMORY_BYTES_MAX: Final = 8 * BATCH_BYTES_MAX
_BLOCK_BYTES: Final = 4096
_FILE: Final = re.compile(r"(\d{12})-(\d+)-(\d+)")  # number, cost, lines


type Send = Callable[[Sequence[LogChunk]], Awaitable[None]]
"""Returns once the destination has stored the batch, in bounded time. After InvalidArgument the batch is dropped; after
any other error the same batch is sent again."""


@dataclass(slots=True, eq=False)
class _Segment:
    number: int
    cost_bytes: int = 0
    lines: int = 0
    chunks: list[LogChunk] = field(default_factory=list)  # empty once it is on disk
    disk_bytes: int = 0  # 0: in memory
    sealed: bool = False  # takes no more chunks

    @property
    def name(self) -> str:
        return f"{self.number:012}-{self.cost_bytes}-{self.lines}"


class Outbox:
    """Queues one destination's chunks, on the event loop only. The constructor blocks, to list what an earlier agent
    left."""

    def __init__(self, directory: Path, *, bytes_max: int) -> None:
        """Loads the list of segments that are stored in the directory, to deliver them first."""
        self.name = directory.name
        self.failure = ""  # why the last delivery failed; empty after a success
        self._directory = directory
        self._bytes_max = bytes_max
        self._segments = deque(_stored(directory))
        self._numbers = self._segments[-1].number if self._segments else 0
        self._files = asyncio.Lock()
        self._filled = asyncio.Event()
        self._full = asyncio.Event()  # a whole batch is waiting
        self._dropping = False
        self._changed()

    @property
    def pending_lines(self) -> int:
        return sum(segment.lines for segment in self._segments)

    async def put(self, chunks: Sequence[LogChunk]) -> None:
        """Queues the chunks; over the memory limit, spills to disk or else drops the oldest."""
        for chunk in chunks:
            cost, last = chunk.cost_bytes, self._segments[-1] if self._segments else None
            if last is None or last.sealed or last.cost_bytes + cost > BATCH_BYTES_MAX:
                self._numbers += 1
                self._segments.append(last := _Segment(self._numbers))
            last.chunks.append(chunk)
            last.cost_bytes += cost
            last.lines += chunk.data.count(b"\n")
        self._changed()
        if self._memory_bytes() > _MEMORY_BYTES_MAX:
            with contextlib.suppress(OSError):  # the follower's checkpoint reports it
                await self.persist()
            while self._memory_bytes() > _MEMORY_BYTES_MAX:
                await self._drop(next(segment for segment in self._segments if not segment.disk_bytes))

    async def persist(self) -> None:
        """Makes everything that was put durable, within the size limit. Raises OSError."""
        for segment in [queued for queued in self._segments if not queued.disk_bytes]:
            segment.sealed = True
            async with self._files:
                if segment in self._segments and not segment.disk_bytes:
                    await run_to_completion(asyncio.to_thread(self._write, segment))
            while sum(queued.disk_bytes for queued in self._segments) > self._bytes_max:
                await self._drop(self._segments[0])
        self._changed()

    async def deliver(self, send: Send, *, interval_s: float) -> None:
        """Sends batches until cancelled. A chunk waits up to `interval_s` for others to fill its batch."""
        backoff = Backoff(first_s=0.25, max_s=RETRY_S_MAX)
        rejecting = False
        while True:
            await self._filled.wait()
            await wait_for_event(self._full, interval_s)
            batch, chunks = await self._next_batch()
            result = "delivered"
            while chunks:
                try:
                    await send(chunks)
                    break
                except InvalidArgument as error:
                    if not rejecting:
                        log.warning("log_shipping.rejected", destination=self.name, cause=error.message)
                    result = "rejected"
                    break
                except Exception as error:  # the batch is durable, so a crash would recur at each start
                    self._failed(error)
                await asyncio.sleep(backoff.fail())
            if self.failure:
                log.info("log_shipping.recovered", destination=self.name)
            self.failure, self._dropping, rejecting = "", False, result == "rejected"
            backoff.reset()
            for segment in batch:
                await self._remove(segment, result)

    async def discard(self) -> None:
        """Deletes the queue and its directory."""
        async with self._files:
            self._segments.clear()
            await asyncio.to_thread(remove_tree, self._directory, ignore_errors=True)
        self._changed()

    def _failed(self, error: Exception) -> None:
        """Records the delivery failure, and logs it unless one is already recorded."""
        if not self.failure:
            remedy = error.remedy if isinstance(error, CloudlessError) else ""
            bug = None if isinstance(error, CloudlessError | OSError) else error
            log.warning("log_shipping.failing", destination=self.name, cause=str(error), remedy=remedy, exc_info=bug)
        self.failure = str(error) or type(error).__name__

    async def _next_batch(self) -> tuple[list[_Segment], list[LogChunk]]:
        """Seals and returns the oldest segments that fit one batch with their chunks, dropping bad ones."""
        batch: list[_Segment] = []
        chunks: list[LogChunk] = []
        cost = 0
        for segment in list(self._segments):
            if batch and cost + segment.cost_bytes > BATCH_BYTES_MAX:
                break
            segment.sealed = True
            try:
                async with self._files:
                    if segment not in self._segments:
                        continue
                    chunks += await asyncio.to_thread(self._read, segment) if segment.disk_bytes else segment.chunks
            except (OSError, zlib.error, msgspec.DecodeError) as error:
                log.warning("log_shipping.buffer_unreadable", destination=self.name, cause=str(error))
                await self._remove(segment, "dropped")
                continue
            batch.append(segment)
            cost += segment.cost_bytes
        return batch, chunks

    async def _drop(self, segment: _Segment) -> None:
        """Discards a segment because the buffer is full, with one warning per episode."""
        if not self._dropping:
            remedy = "make the destination reachable, free disk space, or raise log_shipping.buffer"
            log.warning("log_shipping.buffer_full", destination=self.name, cause=self.failure, remedy=remedy)
        self._dropping = True
        await self._remove(segment, "dropped")

    async def _remove(self, segment: _Segment, result: str) -> None:
        """Deletes a segment from the queue and the disk, and counts its lines under `result`."""
        async with self._files:
            if segment not in self._segments:
                return
            if segment.disk_bytes:
                with contextlib.suppress(OSError):
                    await asyncio.to_thread(os.unlink, self._directory / segment.name)
            self._segments.remove(segment)
            metrics.LOG_LINES.labels(self.name, result).inc(segment.lines)
            self._changed()

    def _memory_bytes(self) -> int:
        return sum(segment.cost_bytes for segment in self._segments if not segment.disk_bytes)

    def _changed(self) -> None:
        """Updates the events that wake `deliver`, and the buffer's metric, after the segments changed."""
        for event, count in ((self._filled, 1), (self._full, 2)):
            event.set() if len(self._segments) >= count else event.clear()
        metrics.LOG_BUFFER_BYTES.labels(self.name).set(sum(segment.disk_bytes for segment in self._segments))

    def _write(self, segment: _Segment) -> None:
        """Moves the segment's chunks from memory to a compressed file."""
        data = zlib.compress(msgspec.msgpack.encode(segment.chunks), 3)
        make_private_directory(self._directory)
        write_private(self._directory / segment.name, data)
        segment.disk_bytes, segment.chunks = _blocks(len(data)), []

    def _read(self, segment: _Segment) -> list[LogChunk]:
        data = zlib.decompress((self._directory / segment.name).read_bytes())
        return msgspec.msgpack.decode(data, type=list[LogChunk])


def _stored(directory: Path) -> list[_Segment]:
    """Returns the segments in the directory, and deletes the files that an interrupted write left."""
    segments = []
    with contextlib.suppress(OSError):  # on a full disk, the queue stays in memory
        make_private_directory(directory)
        for path in sorted(directory.iterdir()):
            if found := _FILE.fullmatch(path.name):
                number, cost, lines = map(int, found.groups())
                segments.append(_Segment(number, cost, lines, disk_bytes=_blocks(path.stat().st_size), sealed=True))
            elif path.is_file():
                path.unlink()  # left by an interrupted write
    return segments


def _blocks(size_bytes: int) -> int:
    """Rounds a size in bytes up to whole disk blocks, at least one."""
    return max(1, -(-size_bytes // _BLOCK_BYTES)) * _BLOCK_BYTES
