"""Transfers snapshots between members: the leader sends chunks, and the follower assembles and installs them.

Each chunk is acknowledged before the next is sent. All file I/O runs outside the event loop, so neither writes nor
heartbeats wait for a snapshot. A copy of the on-disk tables travels with it (`bundle`).
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any, Final, Protocol

import structlog

from cloudless.coordinator.engine.interface import RunBlocking
from cloudless.coordinator.engine.storage import Storage
from cloudless.coordinator.raft import bundle
from cloudless.coordinator.raft.chunk_size import ChunkSizer
from cloudless.coordinator.raft.core.effects import SendSnapshot, StoreSnapshot
from cloudless.coordinator.raft.core.events import Event, SnapshotStored, Unreachable
from cloudless.coordinator.raft.core.messages import SnapshotChunk
from cloudless.coordinator.raft.link import Transport
from cloudless.coordinator.raft.metrics import SNAPSHOT_SENT_BYTES, SNAPSHOTS_INSTALLED
from cloudless.coordinator.tables.copies import TableCopy
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal.incoming import IncomingSnapshotFile
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition

log = structlog.get_logger(__name__)

HELD_S: Final = 60.0  # how long a snapshot is retained after its last chunk was sent
COPY_RETRY_S: Final = 5.0  # pause before retrying a failed copy of the tables


@dataclass(frozen=True, slots=True)
class LatestSnapshot:
    """Describes the newest durable snapshot. `configuration` is the encoded configuration as of `index`."""

    index: int
    term: int
    configuration: bytes


@dataclass(eq=False, repr=False)
class SnapshotSender:
    """Sends the leader's snapshots. `term` returns the current term while this member is leader, else 0."""

    storage: Storage
    transport: Transport
    _: KW_ONLY
    run_blocking: RunBlocking
    seconds: Callable[[], float]
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    feed: Callable[[Event], None]
    term: Callable[[], int]
    tables: Tables | None = None

    def __post_init__(self) -> None:
        self._known: dict[int, LatestSnapshot] = {}
        self._held: dict[str, tuple[int, float]] = {}  # receiver -> (index, until)
        self._sizers: dict[str, ChunkSizer] = {}  # by receiver, for held snapshots
        self._copies: dict[int, TableCopy | None] = {}  # by index, for held snapshots
        self._copying = ""  # the receiver for which the tables are being copied; one copy is made at a time
        self._copy_after_s = self.seconds()
        self._stopped = False

    @property
    def newest(self) -> LatestSnapshot | None:
        return self._known[max(self._known)] if self._known else None

    def stored(self, snapshot: LatestSnapshot) -> None:
        """Registers a durable snapshot, saved locally or received."""
        self._known[snapshot.index] = snapshot
        held = [index for index, _ in self._held.values()]
        for index in sorted(self._known)[:-2]:
            if index not in held:
                del self._known[index]

    def send(self, effect: SendSnapshot) -> None:
        """Starts sending one chunk of the snapshot, or first the copying of the tables that go with it."""
        if effect.to == self._copying:
            return  # a newer snapshot needs a newer copy, so a busy leader would never finish copying
        found = self._known.get(effect.index) if effect.index else self.newest
        if found is None:
            log.info("snapshot.not_there", to=effect.to, index=effect.index)
            self.feed(Unreachable(effect.to))
            return
        self._hold(effect.to, found.index)
        if self.tables is not None and self.tables.file.index and found.index not in self._copies:
            if not self._copying and self.seconds() >= self._copy_after_s:  # otherwise the core retries
                self._copying = effect.to
                self.spawn(self._copy(self.tables, replace(effect, index=found.index)))
            return
        size = self._sizers[effect.to].next_size(effect.offset, self.seconds())
        self.spawn(self._send(effect, found, self.term(), size))

    async def _copy(self, tables: Tables, effect: SendSnapshot) -> None:
        """Copies the on-disk tables for a snapshot, and then resumes sending it."""
        term = self.term()
        try:
            _, self._copies[effect.index] = await tables.copy(lambda: None)
        except CloudlessError as error:
            log.error("snapshot.tables_not_copied", to=effect.to, index=effect.index, cause=str(error))
            self._copy_after_s = self.seconds() + COPY_RETRY_S
            return
        finally:
            self._copying = ""
        if not self._stopped and term and self.term() == term:
            self.send(effect)
        self._discard_copies()

    async def _send(self, effect: SendSnapshot, found: LatestSnapshot, term: int, size: int) -> None:
        """Reads and sends one chunk if the term still holds, and reports a failure as an unreachable peer."""
        outgoing = bundle.OutgoingBundle(self.storage.snapshots, found.index, self._copies.get(found.index))
        try:
            total = outgoing.total_bytes()
            data = await self.run_blocking(lambda: outgoing.read(effect.offset, size))
        except (KeyError, OSError) as error:
            log.warning("snapshot.not_read", to=effect.to, index=found.index, cause=repr(error))
            if outgoing.tables is None or isinstance(error, KeyError) or error.filename != str(outgoing.tables.path):
                self._known.pop(found.index, None)
            elif self._copies.get(found.index) is outgoing.tables:
                del self._copies[found.index]
            self.feed(Unreachable(effect.to))
            return
        if term == 0 or self.term() != term:
            return
        configuration = found.configuration
        chunk = SnapshotChunk(term, found.index, found.term, effect.offset, total, configuration, data, effect.round)
        if not self.transport.send(effect.to, chunk):
            self.feed(Unreachable(effect.to))
            return
        SNAPSHOT_SENT_BYTES.inc(len(data))
        if not effect.offset:
            log.info("snapshot.sending", to=effect.to, index=found.index, bytes=total)

    def sweep(self) -> None:
        """Releases the snapshots that were not requested recently. Called periodically."""
        now_s = self.seconds()
        for receiver in [member for member, (_, until_s) in self._held.items() if until_s <= now_s or not self.term()]:
            if receiver != self._copying:
                self.storage.snapshots.release(self._held.pop(receiver)[0])
                del self._sizers[receiver]
        self._discard_copies()

    def stop(self) -> None:
        """Marks the sender as stopped, and deletes all of its copies of the tables."""
        self._stopped = True
        self._discard_copies()

    def _discard_copies(self) -> None:
        """Deletes the table copies that no receiver holds, or all of them once stopped."""
        held = set() if self._stopped else {index for index, _ in self._held.values()}
        for index in sorted(self._copies.keys() - held):
            assert self.tables is not None
            self.tables.discard(self._copies.pop(index))

    def _hold(self, receiver: str, index: int) -> None:
        """Keeps the snapshot from being deleted while it is sent, releasing the receiver's previous one."""
        before = self._held.get(receiver)
        self._held[receiver] = (index, self.seconds() + HELD_S)
        if before is None or before[0] != index:
            self.storage.snapshots.hold(index)
            self._sizers[receiver] = ChunkSizer()
            if before is not None:
                self.storage.snapshots.release(before[0])


class SnapshotInstaller(Protocol):
    """Installs snapshots. The engine implements it."""

    async def install(self, snapshot: StoredSnapshot, chunk: SnapshotChunk, leader: str) -> None:
        """Installs a durable snapshot as the state. Raises Corrupt, ValueError."""
        ...


@dataclass(eq=False, repr=False)
class SnapshotReceiver:
    """Receives one snapshot at a time on a follower, in chunk order."""

    storage: Storage
    _: KW_ONLY
    run_blocking: RunBlocking
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    feed: Callable[[Event], None]
    install: Callable[[StoredSnapshot, SnapshotChunk, str], Awaitable[None]]
    tables: Tables | None = None

    def __post_init__(self) -> None:
        self._table_part: bundle.TablePart | None = None  # None: the snapshot file comes alone
        self._sizers: deque[StoreSnapshot] = deque()
        self._incoming: IncomingSnapshotFile | None = None
        self._of: tuple[str, int, int, int] = ("", 0, 0, 0)  # leader, term, index, size
        self._working = False
        self._stopped = False
        self._idle: asyncio.Event = asyncio.Event()
        self._idle.set()

    def store(self, effect: StoreSnapshot) -> None:
        """Queues a received snapshot chunk, and starts the task that stores the queue."""
        self._sizers.append(effect)
        if not self._working:
            self._working = True
            self._idle.clear()
            self.spawn(self._work())

    async def close(self) -> None:
        """Finishes the current chunk, then discards the partial snapshot."""
        self._stopped = True
        await self._idle.wait()
        await self._discard()

    async def _work(self) -> None:
        """Stores the queued chunks in order and reports each offset; a failure restarts the transfer."""
        try:
            while self._sizers and not self._stopped:
                effect = self._sizers.popleft()
                try:
                    offset = await self._store(effect)
                except FailedPrecondition:
                    raise  # fatal for this member: see `StateHost.install`
                except (CloudlessError, OSError, ValueError) as error:
                    log.warning("snapshot.not_stored", leader=effect.leader, index=effect.chunk.index, cause=str(error))
                    await self._discard()
                    offset = 0
                if offset is not None:
                    self.feed(SnapshotStored(effect.leader, effect.chunk.term, effect.chunk.index, offset))
        finally:
            self._working = False
            self._idle.set()

    async def _store(self, effect: StoreSnapshot) -> int | None:
        """Stores a chunk, and returns the bytes received so far, or None once the whole snapshot is installed."""
        chunk = effect.chunk
        of = (effect.leader, chunk.term, chunk.index, chunk.total)  # the leader may save the same index again
        if self._incoming is None or of != self._of:
            if chunk.offset:
                return 0
            await self._discard()
            self._of = of
            await self._begin(chunk)
            log.info("snapshot.receiving", leader=effect.leader, index=chunk.index, bytes=chunk.total)
        incoming, table_part = self._incoming, self._table_part
        assert incoming is not None
        offset = incoming.offset + (table_part.offset if table_part else 0)
        if chunk.offset != offset:
            return offset  # a duplicate chunk
        if not chunk.data:
            raise Corrupt(f"received an empty chunk of snapshot {chunk.index}")

        def append() -> None:
            if rest := table_part.append(chunk.data) if table_part else chunk.data:
                incoming.append(rest)

        await self.run_blocking(append)
        if incoming.offset < incoming.total_bytes:
            return offset + len(chunk.data)
        if table_part is not None:
            # Install the tables first: after a crash they may be ahead of the snapshot, but never behind it.
            assert self.tables is not None
            await self.tables.install(await self.run_blocking(table_part.copy.finish))
            self._table_part = None
        self._incoming = None
        try:
            snapshot = await self.run_blocking(incoming.finish)
            if snapshot.term != chunk.last_term:
                raise Corrupt(f"snapshot {chunk.index} has term {snapshot.term}, not {chunk.last_term}")
            await self.install(snapshot, chunk, effect.leader)
        except Corrupt, ValueError:
            self.storage.snapshots.reject(chunk.index)
            raise
        SNAPSHOTS_INSTALLED.inc()
        return None

    async def _begin(self, chunk: SnapshotChunk) -> None:
        """Opens the files for a new incoming snapshot, and for its tables if the first chunk has them."""
        size, tables = chunk.total, self.tables
        if tables is not None and chunk.data.startswith(bundle.MAGIC):
            part = self._table_part = await self.run_blocking(lambda: bundle.TablePart(chunk.data, chunk.total, tables))
            size -= part.end
        self._incoming = await self.run_blocking(lambda: self.storage.incoming(chunk.index, size))

    async def _discard(self) -> None:
        """Deletes the partly received snapshot and tables."""
        if self._table_part is not None:
            part, self._table_part = self._table_part, None
            await self.run_blocking(part.copy.discard)
        if self._incoming is not None:
            incoming, self._incoming = self._incoming, None
            await self.run_blocking(incoming.discard)
