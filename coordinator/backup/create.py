"""Creates a backup of the running fabric: state, on-disk tables and identity, in the `control_plane.file_format`
format.

The coordinator keeps serving: the state is immutable, and is encoded, hashed and chunked in threads. The tables are
copied to a temporary file at the state's entry, and streamed from there. While a coordinator catches up after a restart
or a snapshot, the tables may contain later committed entries as well.
"""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog
from opentelemetry import trace
from prometheus_client import Counter, Gauge, Histogram

from cloudless import __version__
from cloudless.aio.clock import Clock
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane.file_format import BackupInfo
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import snapshot as states
from cloudless.coordinator.store.store import Snapshot, Store
from cloudless.coordinator.wal import gc_tuning
from cloudless.errors import FailedPrecondition, ResourceExhausted
from cloudless.observe import tracing
from cloudless.resources.bucket.usage import BucketUsage

BACKUPS: Final = Counter("cloudless_backup_total", "Backups by result.", ["result"])
BACKUP_SECONDS: Final = Histogram("cloudless_backup_encode_duration_seconds", "Time to encode a backup's state.")
BACKUP_BYTES: Final = Gauge("cloudless_backup_size_bytes", "Size of the newest backup.")

ReadIdentity = Callable[[], Mapping[str, bytes]]
"""Reads the identity files (ca/root.pem, tokens.key, ...) by path below the data directory. Blocks."""

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.backup")


@dataclass(frozen=True, slots=True)
class Contents:
    """Holds the contents of a backup. `info` holds the hash of `state`; `identity` maps paths to contents. `tables` is
    a temporary file, or None if the backup has no tables."""

    info: BackupInfo
    state: bytes
    identity: Mapping[str, bytes]
    tables: Path | None = None

    def pieces(self) -> Iterator[bytes]:
        return backup.pieces(self.info, self.state, self.identity, self.tables)

    def size_bytes(self) -> int:
        return backup.size_bytes(self.info, self.state, self.identity, self.tables)


@dataclass(frozen=True, slots=True)
class Backup:
    """Holds a backup that can be read once. The concatenated `pieces` form the file, whose size is `total_bytes`."""

    info: BackupInfo
    total_bytes: int
    pieces: AsyncIterator[bytes]


class Backups:
    """Takes one backup at a time, because each holds the encoded state in memory. Event loop only."""

    def __init__(self, store: Store[State], read_identity: ReadIdentity, clock: Clock) -> None:
        self._store = store
        self._read_identity = read_identity
        self._clock = clock
        self._taking = False

    @asynccontextmanager
    async def take(self, *, with_tables: bool = True) -> AsyncIterator[Backup]:
        """Yields a backup of the latest local state, valid within the block. Raises ResourceExhausted (BackupUnderWay),
        FailedPrecondition (BackupFormatTooOld)."""
        if not with_tables and self._store.snapshot.state.table(BucketUsage):
            raise FailedPrecondition(
                "this client asks for a backup without the on-disk tables, whose restore would lose all objects",
                reason="BackupFormatTooOld",
                remedy="upgrade cloudlessctl; in a gRPC client, set BackupRequest.format_max to 2",
            )
        if self._taking:
            raise ResourceExhausted(
                "another backup is in progress on this coordinator",
                reason="BackupUnderWay",
                remedy="wait for it to finish, or use another coordinator",
            )
        self._taking = True
        try:
            async with read_contents(self._store, self._read_identity, self._clock, with_tables=with_tables) as found:
                made = Backup(found.info, found.size_bytes(), _in_threads(found.pieces()))
                log.info("backup.begun", index=made.info.index, term=made.info.term, bytes=made.total_bytes)
                yield made
        except BaseException:
            BACKUPS.labels("failed").inc()
            raise
        finally:
            self._taking = False
        BACKUPS.labels("taken").inc()
        BACKUP_BYTES.set(made.total_bytes)
        log.info("backup.taken", index=made.info.index, bytes=made.total_bytes, state_hash=made.info.state_hash)


@asynccontextmanager
async def read_contents(
    store: Store[State], read_identity: ReadIdentity, clock: Clock, *, with_tables: bool = True
) -> AsyncIterator[Contents]:
    """Yields the latest locally applied state, valid within the block. Call `store.read_barrier` first to include all
    writes that any coordinator has acknowledged. Raises OSError if the identity cannot be read, and the errors of
    `Tables.copy`."""
    taken, copy = await store.tables.copy(lambda: store.snapshot) if with_tables else (store.snapshot, None)
    try:
        yield await _contents(taken, None if copy is None else copy.path, store.status().engine, read_identity, clock)
    finally:
        store.tables.discard(copy)


async def _contents(
    taken: Snapshot[State], tables: Path | None, engine: str, read_identity: ReadIdentity, clock: Clock
) -> Contents:
    """Encodes the state and reads the identity in a thread, and returns them as a backup's contents."""
    with tracing.span(tracer, "backup.encode") as span, BACKUP_SECONDS.time():
        state, digest, identity = await asyncio.to_thread(_encode, taken, read_identity)
        span.set_attributes({"index": taken.index, "bytes": len(state)})
    info = BackupInfo(
        trust_domain=taken.state.trust_domain,
        index=taken.index,
        term=taken.term,
        state_hash=digest,
        created_at_ms=clock.now_ms(),
        version=__version__,
        schema=versions.schema_of_all(taken.state),
        engine=engine,
    )
    return Contents(info, state, identity, tables)


def _encode(taken: Snapshot[State], read_identity: ReadIdentity) -> tuple[bytes, str, Mapping[str, bytes]]:
    """Returns the encoded state, its hash and the identity files. Runs in a thread, and encodes the state only once."""
    with gc_tuning.paused():
        state = states.encode(taken.state, index=0, term=0)
    return state, hashlib.sha256(state).hexdigest(), read_identity()


async def _in_threads(pieces: Iterator[bytes]) -> AsyncIterator[bytes]:
    """Produces the pieces in a thread, because hashing one would block the event loop for milliseconds."""
    while piece := await asyncio.to_thread(next, pieces, b""):
        yield piece
