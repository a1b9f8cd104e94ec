"""Stores bodies as chunks on holders, and commits them.

A body is acknowledged only if every chunk has a quorum of synced copies, each stamped with the upload's ticket. The
stamp keeps a concurrent sweep from deleting the copy, and the coordinator refuses a ticket that a sweep has passed.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.interfaces import Holders, StorageView
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1.object_pb2 import Blob, Extent
from cloudless.backups.repository.cipher import CHUNK_BYTES, ChunkCipher, name_of
from cloudless.core.storage.chunk_placement import ranked, wanted_copies, write_quorum
from cloudless.errors import CloudlessError, DiskFull, Unavailable

STRAGGLER_S: Final = 2.0  # the wait for the remaining copies after the quorum; repair adds the late ones
SPARE_AFTER_S: Final = 5.0  # the wait for an answer before one more holder is asked
_MAP_DELAY_S: Final = 1.0  # the coordinator may know of holders that this node's map does not have yet
_CONFIRM_BATCH: Final = 256
_COMMIT_ATTEMPTS: Final = 4


@dataclass(frozen=True, slots=True)
class WriteTarget:
    """Holds the bucket settings that a write needs."""

    cipher: ChunkCipher
    replication_factor: int
    is_local: bool = False  # only this node gets the chunks, and repair copies them to the nodes that may have them


class BlobWriter:
    def __init__(self, view: StorageView, holders: Holders, reader: ChunkReader) -> None:
        self._view, self._holders, self._reader = view, holders, reader

    async def write(self, target: WriteTarget, body: AsyncIterable[bytes]) -> Blob:
        """Stores a body that arrives in pieces of any size. Raises DiskFull, Unavailable, or `body`'s errors."""
        blob = Blob(ticket=self._view.ticket)
        slow: set[str] = set()
        storing: deque[asyncio.Task[Extent]] = deque()
        try:
            with self._reader.window.transfer():
                async for data in _chunked(body):
                    if blob.size == 0 and len(data) <= self._view.inline_max_bytes:
                        blob.extents.add(size=len(data), inline=target.cipher.encrypt(data))
                    else:
                        while len(storing) >= self._reader.window.size:
                            blob.extents.append(await storing.popleft())
                        storing.append(asyncio.create_task(self._store(target, blob.size, data, blob.ticket, slow)))
                    blob.size += len(data)
                while storing:
                    blob.extents.append(await storing.popleft())
        finally:
            await cancel_all(storing)
        return blob

    async def copy(self, target: WriteTarget, extents: Iterable[Extent]) -> Blob:
        """Returns a blob of whole chunks that are stored already under the target's key. Their copies are stamped with
        a new ticket; only a chunk with too few copies is read and stored again."""
        blob = Blob(ticket=self._view.ticket, extents=extents)
        slow: set[str] = set()
        confirmed = await self._confirm(blob.extents, blob.ticket)
        for extent in blob.extents:
            extent.offset, blob.size = blob.size, blob.size + extent.size
            if extent.inline:
                continue
            holders = [node_id for node_id in extent.holders if (node_id, extent.chunk) in confirmed]
            if len(holders) < write_quorum(target.replication_factor, self._view.holders.values()):
                chunk = await self._reader.fetch(extent)
                holders = await self._place(target, extent.chunk, chunk, blob.ticket, slow)
            extent.holders[:] = holders
            del extent.shards[:]
        return blob

    async def put(self, chunk: bytes, replication_factor: int) -> tuple[int, list[str]]:
        """Stores a chunk that someone else has encrypted, and will commit. Returns its ticket and its holders."""
        ticket = self._view.ticket
        return ticket, await self._replicate(replication_factor, name_of(chunk), chunk, ticket, set())

    async def commit[T](self, target: WriteTarget, blob: Blob, send: Callable[[Blob], Awaitable[T]]) -> T:
        """Calls `send`, which makes the committing RPC, until the coordinator accepts the blob's ticket and form."""
        for _ in range(_COMMIT_ATTEMPTS - 1):
            try:
                return await send(blob)
            except CloudlessError as error:
                if error.reason == "TicketExpired":
                    await self._view.wait_for_ticket(blob.ticket)
                    blob = await self.copy(target, blob.extents)
                elif error.reason == "TooFewCopies":
                    await asyncio.sleep(_MAP_DELAY_S)
                    blob = await self.copy(target, blob.extents)
                elif error.reason == "InlineRefused":
                    blob = await self._out_of_line(target, blob)
                else:
                    raise
        return await send(blob)

    async def _out_of_line(self, target: WriteTarget, blob: Blob) -> Blob:
        """Stores the blob's inline data as chunks on holders, and returns the changed blob."""
        for extent in blob.extents:
            if chunk := extent.inline:
                extent.chunk, extent.stored_size, extent.inline = name_of(chunk), len(chunk), b""
                extent.holders[:] = await self._place(target, extent.chunk, chunk, blob.ticket, set())
        return blob

    async def _store(self, target: WriteTarget, offset: int, data: bytes, ticket: int, slow: set[str]) -> Extent:
        """Encrypts the data as one chunk, stores it on holders, and returns its extent."""
        size = len(data)
        name, chunk = await compute(size, _encrypt, target.cipher, data)
        del data  # the holders may take long
        holders = await self._place(target, name, chunk, ticket, slow)
        return Extent(offset=offset, size=size, chunk=name, stored_size=len(chunk), holders=holders)

    async def _place(self, target: WriteTarget, name: bytes, chunk: bytes, ticket: int, slow: set[str]) -> list[str]:
        """Stores the chunk on this node or replicates it, as the target says, and returns the holders."""
        if not target.is_local:
            return await self._replicate(target.replication_factor, name, chunk, ticket, slow)
        await self._holders.put(self._view.node_id, name, chunk, ticket)
        return [self._view.node_id]

    async def _replicate(
        self, replication_factor: int, name: bytes, chunk: bytes, ticket: int, slow: set[str]
    ) -> list[str]:
        """Sends a chunk to holders, and returns those that have synced it: at least a quorum. `slow` collects the
        holders that were too slow for this upload; they are asked only if the quorum needs them."""
        members = tuple(self._view.holders.values())
        wanted = wanted_copies(replication_factor, members)
        quorum = write_quorum(replication_factor, members)
        order = [holder.node_id for holder in ranked(name, (member for member in members if member.takes_chunks))]
        spare = deque(sorted(order, key=slow.__contains__))
        synced: list[str] = []
        errors: dict[str, CloudlessError] = {}
        sending: dict[asyncio.Task[None], str] = {}

        def send_next() -> None:
            """Starts sending the chunk to the next spare holder."""
            node_id = spare.popleft()
            sending[asyncio.create_task(self._holders.put(node_id, name, chunk, ticket))] = node_id

        try:
            while len(synced) < wanted:
                while spare and len(synced) + len(sending) < (quorum if spare[0] in slow else wanted):
                    send_next()
                if not sending:
                    break
                timeout = STRAGGLER_S if len(synced) >= quorum else SPARE_AFTER_S if spare else None
                done, _ = await asyncio.wait(sending, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    slow.update(sending.values())
                    if len(synced) >= quorum:
                        break
                    send_next()
                for task in [sent for sent in sending if sent in done]:
                    node_id = sending.pop(task)
                    try:
                        task.result()
                        synced.append(node_id)
                    except CloudlessError as error:
                        errors[node_id] = error
                        slow.add(node_id)
        finally:
            await cancel_all(sending)
        if len(synced) < quorum:
            raise self._no_quorum(quorum, synced, errors)
        return synced

    async def _confirm(self, extents: Sequence[Extent], ticket: int) -> set[tuple[str, bytes]]:
        """Stamps the extents' copies on online holders with the ticket, and returns the (node, chunk) pairs that
        exist."""
        names: dict[str, list[bytes]] = {}
        for extent in extents:
            for node_id in extent.holders:
                names.setdefault(node_id, []).append(extent.chunk)
        confirmed: set[tuple[str, bytes]] = set()

        async def at(node_id: str, chunks: list[bytes]) -> None:
            """Confirms the chunks at one holder in batches, stopping at its first error."""
            try:
                for start in range(0, len(chunks), _CONFIRM_BATCH):
                    present = await self._holders.confirm(node_id, chunks[start : start + _CONFIRM_BATCH], ticket)
                    confirmed.update((node_id, name) for name in present)
            except CloudlessError:
                return  # the chunk's remaining copies do not count

        online = {node_id for node_id, holder in self._view.holders.items() if holder.online}
        await asyncio.gather(*(at(node_id, chunks) for node_id, chunks in names.items() if node_id in online))
        return confirmed

    def _no_quorum(self, quorum: int, synced: list[str], errors: dict[str, CloudlessError]) -> CloudlessError:
        """Returns the DiskFull or Unavailable error for too few copies, with each holder's cause."""
        causes = {}
        for node_id, holder in self._view.holders.items():
            if node_id in errors:
                causes[node_id] = "DiskFull" if isinstance(errors[node_id], DiskFull) else errors[node_id].message
            elif node_id not in synced:
                causes[node_id] = "draining" if holder.draining else holder.refusing if holder.online else "offline"
        listed = "; ".join(f"{node_id}: {cause}" for node_id, cause in sorted(causes.items())[:10] if cause)
        message = f"only {len(synced)} of the {quorum} required copies could be stored"
        message += f" ({listed})" if listed else " (no node lends disk space)"
        if len(synced) + sum(cause == "DiskFull" for cause in causes.values()) >= quorum:
            return DiskFull(message, reason="StorageFull", remedy="delete objects, or lend more disk space")
        return Unavailable(message, reason="NoWriteQuorum", remedy="see `cloudlessctl storage status`")


def _encrypt(cipher: ChunkCipher, data: bytes) -> tuple[bytes, bytes]:
    """Encrypts the data, and returns the chunk's name and the encrypted chunk."""
    chunk = cipher.encrypt(data)
    return name_of(chunk), chunk


async def _chunked(body: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    """Yields the body in pieces of exactly CHUNK_BYTES, and then any shorter rest."""
    pieces: list[memoryview] = []
    missing = CHUNK_BYTES
    async for piece in body:
        rest = memoryview(piece)
        while len(rest) >= missing:
            data = b"".join([*pieces, rest[:missing]])
            pieces, rest, missing = [], rest[missing:], CHUNK_BYTES  # frees the pieces before the caller waits
            yield data
        if rest:
            pieces.append(rest)
            missing -= len(rest)
    if pieces:
        yield b"".join(pieces)
