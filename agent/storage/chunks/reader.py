"""Reads ranges of objects from their chunks. Returns only verified data."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import suppress
from itertools import combinations
from typing import Final

from cloudless.agent.storage.chunks import erasure
from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.chunks.window import TransferWindow
from cloudless.agent.storage.interfaces import Holders, StorageView
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1.object_pb2 import Extent
from cloudless.backups.repository.cipher import ChunkCipher
from cloudless.errors import CloudlessError, Corrupt, Unavailable

SPARE_AFTER_S: Final = 2.0  # the wait for an answer before one more holder is asked
_SLOW_FOR_S: Final = 30.0  # how long a slow holder is tried last

# The `ListExtents` call of one object: (start, stop) -> the first extents that overlap the range.
ExtentSource = Callable[[int, int], Awaitable[Sequence[Extent]]]


class ChunkReader:
    def __init__(self, view: StorageView, holders: Holders, *, device_memory_bytes: int = 0) -> None:
        self.window = TransferWindow(device_memory_bytes)  # shared with the writer
        self._view, self._holders = view, holders
        self._slow_until_s: dict[str, float] = {}  # holders that did not answer in time, by the event loop's clock

    async def read(
        self, cipher: ChunkCipher, first: Sequence[Extent], more: ExtentSource, start: int, stop: int
    ) -> AsyncGenerator[bytes]:
        """Yields the bytes from `start` to `stop`, which lie within the object. `first` are the extents that came with
        its record. Close the generator if it is not read to its end. Raises Unavailable or Corrupt."""
        known = deque(extent for extent in first if extent.offset + extent.size > start)
        if known and known[0].offset > start:
            known.clear()
        reading: deque[asyncio.Task[bytes]] = deque()
        position = start
        try:
            with self.window.transfer():
                while position < stop or reading:
                    while position < stop and len(reading) < self.window.size:
                        known = known or deque(await more(position, stop))
                        extent = known.popleft()
                        end = min(stop, extent.offset + extent.size)
                        part = self._part(cipher, extent, more, position - extent.offset, end - extent.offset)
                        position = end
                        if position == stop and not reading:
                            yield await part
                        else:
                            reading.append(asyncio.create_task(part))
                    if reading:
                        yield await reading.popleft()
        finally:
            await cancel_all(reading)

    async def fetch(self, extent: Extent) -> bytes:
        """Fetches the encrypted chunk, from one copy or else from four shards. Raises Unavailable or Corrupt."""
        errors: dict[str, str] = {}
        if copies := await self._gather([(0, extent.chunk, node_id) for node_id in extent.holders], 1, errors):
            return copies[0]
        sources = [(shard.position, shard.chunk, node_id) for shard in extent.shards for node_id in shard.holders]
        shards = await self._gather(sources, erasure.DATA_SHARDS, errors)
        if len(shards) >= erasure.DATA_SHARDS:
            with suppress(Corrupt):
                return await compute(extent.size, erasure.decode, extent.chunk, shards)
            # A holder names its own shard, so a faulty one can offer wrong data under a matching name.
            for some in combinations(await self._gather(sources, erasure.SHARDS, errors), erasure.DATA_SHARDS):
                with suppress(Corrupt):
                    return await compute(extent.size, erasure.decode, extent.chunk, some)
            raise Corrupt(f"no four shards reconstruct chunk {extent.chunk.hex()[:16]}", reason="ChunkDamaged")
        causes = "; ".join(f"{node_id}: {cause}" for node_id, cause in sorted(errors.items())) or "it has no copy"
        raise Unavailable(
            f"chunk {extent.chunk.hex()[:16]} cannot be read ({causes})",
            reason="ChunkUnavailable",
            remedy="see `cloudlessctl storage status`",
        )

    async def _part(self, cipher: ChunkCipher, extent: Extent, more: ExtentSource, start: int, stop: int) -> bytes:
        """Fetches and decrypts one extent, and returns its bytes from `start` to `stop`."""
        try:
            chunk = extent.inline or await self.fetch(extent)
        except Unavailable:
            # Repair may have moved or recoded the chunk since its holders were listed.
            current = (await more(extent.offset, extent.offset + 1))[0]
            if current == extent:
                raise
            chunk = await self.fetch(current)
        data = await compute(extent.size, cipher.decrypt, chunk, extent.size)
        return data[start:stop]

    async def _gather(self, sources: list[tuple[int, bytes, str]], needed: int, errors: dict[str, str]) -> list[bytes]:
        """Fetches pieces of `needed` different positions, or fewer. A source is a position, a name and a node."""
        spare = deque(sorted(sources, key=self._cost))
        pieces: dict[int, bytes] = {}
        asking: dict[asyncio.Task[bytes], tuple[int, str]] = {}
        extra = 0
        try:
            while len(pieces) < needed:
                while spare and len(pieces) + len(asking) < needed + extra:
                    position, name, node_id = spare.popleft()
                    if position not in pieces:
                        asking[asyncio.create_task(self._holders.get(node_id, name))] = position, node_id
                if not asking:
                    break
                timeout = SPARE_AFTER_S if spare else None
                done, _ = await asyncio.wait(asking, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    extra += 1
                    until_s = asyncio.get_running_loop().time() + _SLOW_FOR_S
                    self._slow_until_s.update({node_id: until_s for _, node_id in asking.values()})
                for task in [asked for asked in asking if asked in done]:
                    position, node_id = asking.pop(task)
                    try:
                        pieces[position] = task.result()
                    except CloudlessError as error:
                        errors[node_id] = error.message
        finally:
            await cancel_all(asking)
        return list(pieces.values())

    def _cost(self, source: tuple[int, bytes, str]) -> tuple[bool, ...]:
        """Returns a sort key that puts the best source first. An offline holder is still tried, but last: it may only
        have lost its coordinator."""
        node_id, holders = source[2], self._view.holders
        holder, own = holders.get(node_id), holders.get(self._view.node_id)
        if holder is None:
            return (True, True, True, True)
        remote = node_id != self._view.node_id
        slow = self._slow_until_s.get(node_id, 0.0) > asyncio.get_running_loop().time()
        far = own is not None and holder.zone != own.zone
        return (remote, slow or not holder.online, holder.metered, far)
