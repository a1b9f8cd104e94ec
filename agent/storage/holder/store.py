"""Offers this node's chunks to the event loop: a `ChunkStore` on a `ChunkDirectory`, within the owner's terms."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.holder.directory import ChunkDirectory
from cloudless.agent.storage.interfaces import StoredChunk, Terms
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

CAPACITY = Gauge("cloudless_storage_holder_capacity_bytes", "Disk space that the owner lends for chunks.")
USED = Gauge("cloudless_storage_holder_used_bytes", "Disk space taken by this node's chunks.")
TRASH = Gauge("cloudless_storage_holder_trash_bytes", "Disk space taken by discarded chunks.")
WRITTEN = Counter("cloudless_storage_holder_written_bytes_total", "Bytes of chunks that this node stored.")
READ = Counter("cloudless_storage_holder_read_bytes_total", "Bytes of chunks that this node read and verified.")
DAMAGED = Counter("cloudless_storage_holder_damaged_total", "Copies that failed verification and were set aside.")
DISK_ERRORS = Counter("cloudless_storage_holder_disk_errors_total", "Operations that the disk failed.")

# A ticket is a log index; this node's is only seconds old. A much higher ticket would block a chunk's collection.
TICKET_LEAD_MAX: Final = 1_000_000
_WRITERS: Final = 16  # threads, which mostly wait for syncs
_READERS: Final = 4
_CHECK_INTERVAL_S: Final = 2.0
_CHECKS_PER_SAVE: Final = 10


class LocalStore:
    """Implements `ChunkStore` with threads. `ticket` returns the newest ticket that this node has received from a
    coordinator. `counted`: the directory's sizes are exact, not estimates."""

    def __init__(
        self, directory: ChunkDirectory, terms: Terms, ticket: Callable[[], int], *, counted: bool = False
    ) -> None:
        """Creates the reader and writer thread pools, and connects the metrics and the damage callback."""
        self.directory, self.counted = directory, counted
        self._terms, self._ticket = terms, ticket
        self._loop = asyncio.get_running_loop()
        self._writers = ThreadPoolExecutor(_WRITERS, "chunk-writer")
        self._readers = ThreadPoolExecutor(_READERS, "chunk-reader")
        self._damage = asyncio.Event()
        self.full = directory.is_full()
        directory.on_damage = self._on_damage
        CAPACITY.set_function(lambda: directory.capacity_bytes)
        USED.set_function(lambda: directory.used_bytes)
        TRASH.set_function(lambda: directory.trash.size_bytes)

    @property
    def disk_id(self) -> str:
        return self.directory.disk_id

    @property
    def refusing(self) -> str:
        """Returns why this node takes no chunks now; empty if it does."""
        return self._terms.resting or ("DiskFull" if self.full else "")

    async def run(self) -> None:
        """Keeps the usage counts accurate. Raises FailedPrecondition when the directory was removed or replaced, so
        that the next process reports a new disk."""
        directory = self.directory
        if not self.counted:
            for first in range(256):
                await self._in(self._writers, directory.recount, first)
            await self._in(self._writers, directory.trash.recount)
            self.counted = True
        while True:
            for _ in range(_CHECKS_PER_SAVE):
                if await self._in(self._readers, layout.read_disk_id, directory.root) != self.disk_id:
                    raise FailedPrecondition(f"{directory.root} was removed or replaced", reason="ChunkDirectoryLost")
                self.full = await self._in(self._readers, directory.is_full)
                await asyncio.sleep(_CHECK_INTERVAL_S)
            await self._loop.run_in_executor(self._writers, self.save_usage)

    def save_usage(self) -> None:
        """Saves the directory's sizes to disk, and ignores a failure."""
        with contextlib.suppress(OSError):  # the saved usage is only an estimate for the next start
            self.directory.save_sizes()

    async def put(self, name: bytes, data: bytes, ticket: int) -> None:
        """Checks the ticket and the owner's terms, and stores the chunk in a writer thread."""
        self._check(ticket)
        if reason := self._terms.resting:
            raise FailedPrecondition(f"its owner allows no new chunks now: {reason}", reason=reason)
        await self._in(self._writers, self.directory.put, name, data, ticket)
        WRITTEN.inc(len(data))

    async def confirm(self, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        """Checks the ticket, confirms the chunks under it, and returns those that are present."""
        self._check(ticket)
        return await self._in(self._writers, self.directory.confirm, names, ticket)

    async def get(self, name: bytes) -> bytes:
        chunk = await self._in(self._readers, self.directory.get, name)
        READ.inc(len(chunk))
        return chunk

    async def discard(self, names: Sequence[bytes], below: int, now_ms: int) -> Sequence[bytes]:
        return await self._in(self._writers, self.directory.discard, names, below, now_ms)

    async def empty_trash(self, before_ms: int) -> None:
        await self._in(self._writers, self.directory.trash.purge_before, before_ms)

    async def list(self, prefix: bytes) -> Sequence[StoredChunk]:
        return await self._in(self._readers, self.directory.stored, prefix)

    async def names(self, prefix: bytes) -> Sequence[bytes]:
        return await self._in(self._readers, self.directory.names, prefix)

    async def damaged(self) -> Sequence[bytes]:
        """Waits until there are damaged chunks, and returns their names."""
        while True:
            self._damage.clear()
            if names := await self._in(self._readers, self.directory.damaged):
                return names
            await self._damage.wait()

    async def discard_damaged(self, names: Sequence[bytes]) -> None:
        await self._in(self._writers, self.directory.discard_damaged, names)

    async def load_note(self) -> bytes:
        """Returns the saved scrub progress (`scrub.json`), or b"" if there is none."""
        path = self.directory.root / "scrub.json"
        return await self._in(self._readers, lambda: path.read_bytes() if path.exists() else b"")

    async def save_note(self, note: bytes) -> None:
        await self._in(self._writers, write_private, self.directory.root / "scrub.json", note)

    def _check(self, ticket: int) -> None:
        """Raises InvalidArgument if the ticket is negative or too far ahead of the known one."""
        if not 0 <= ticket <= self._ticket() + TICKET_LEAD_MAX:
            raise InvalidArgument(f"ticket {ticket} is far beyond the log's index", reason="TicketInvalid")

    def _on_damage(self, name: bytes) -> None:
        """Counts and logs a damaged chunk, and signals the event loop from any thread."""
        DAMAGED.inc()
        log.error("storage.chunk_damaged", chunk=name.hex(), remedy="check this node's disk; repair replaces the copy")
        self._loop.call_soon_threadsafe(self._damage.set)

    async def _in[T](self, threads: Executor, function: Callable[..., T], *arguments: object) -> T:
        """Runs a function in a thread pool, and converts its OSError to Unavailable (DiskError)."""
        try:
            return await self._loop.run_in_executor(threads, function, *arguments)
        except OSError as error:
            DISK_ERRORS.inc()
            raise Unavailable(f"its disk failed: {error.strerror}", reason="DiskError") from error
