"""Writes one chain of encrypted bases and segments (`cloudless.backups.control_plane.parts`) to the outbox.

The outbox is a cache: each term starts a new chain, so nothing in it is synced or read after a restart.
"""

import asyncio
import hashlib
import secrets
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.backups.control_plane import sealing
from cloudless.backups.control_plane.parts import Part
from cloudless.backups.control_plane.recovery_key import SealingKey
from cloudless.coordinator.backup.create import ReadIdentity, read_contents
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import DiskFull
from cloudless.host import disk_room
from cloudless.host.files import make_private_directory

IDLE_SEGMENT_MS: Final = 10 * 60_000  # an empty segment shows a later recovery that nothing was written meanwhile
BASE_AGE_MS_MAX: Final = 24 * 3_600_000
SEGMENTS_MAX: Final = 2048  # after one base
LOG_BYTES_MIN: Final = 32 * 2**20  # a new base follows when the log since the last one exceeds this and its size
_SEGMENT_BYTES: Final = 8 * 2**20  # this much is written without waiting for the interval
_PENDING_BYTES_MAX: Final = 128 * 2**20
_SEGMENTS_BEFORE_BASE: Final = 16  # are kept for the places that have not received them yet
_RESERVE_SHARE: Final = 10  # on a nearly full disk, the outbox takes at most a tenth of the free space


class Chain:
    """Writes one chain's files. Event loop only. Pass it every applied entry with `add`. One `write_base` and one
    `write_segment` may run at a time; both raise CloudlessError or OSError, and can then be repeated."""

    def __init__(
        self, outbox: Path, key: SealingKey, store: Store[State], read_identity: ReadIdentity, clock: Clock
    ) -> None:
        self.id = secrets.token_hex(8)
        self.directory = outbox / self.id
        self.files: dict[Part, pb.RecoveryFile] = {}
        self.base: Part | None = None
        self.ended = False  # entries are missing, or the term is over; threads read it
        self.index = store.snapshot.index  # of the last entry in a segment
        self._key, self._store, self._read_identity, self._clock = key, store, read_identity, clock
        self._pending: list[LogEntry] = []
        self._pending_bytes = 0
        self._number = 0  # of the last segment
        self._context: pb.RecoverySegment | None = None  # the identity and card that the segments last stated
        self._writing = asyncio.Lock()  # a segment
        self._segment_at_ms = self._base_at_ms = 0  # monotonic
        self._log_bytes = self._base_bytes = 0  # before compression

    def add(self, entry: LogEntry) -> None:
        """Queues the entry for the next segment, or ends the chain on a gap or too large a backlog."""
        if entry.index != self.index + len(self._pending) + 1 or self._pending_bytes > _PENDING_BYTES_MAX:
            self.ended = True
        if not self.ended:
            self._pending.append(entry)
            self._pending_bytes += len(entry.data)

    def skip(self) -> None:
        """Drops the entries so far. Only before the first file is begun."""
        self.index, self._pending, self._pending_bytes = self._store.snapshot.index, [], 0

    def segment_due(self, interval_ms: int) -> bool:
        """Returns whether to write a segment: the first, a full one, or one after the interval or idle time."""
        waited_ms = self._clock.monotonic_ms() - self._segment_at_ms
        if self._context is None or self._pending_bytes >= _SEGMENT_BYTES:
            return True
        return waited_ms >= (interval_ms if self._pending else IDLE_SEGMENT_MS)

    def base_due(self) -> bool:
        """Returns whether a base is needed: there is none, or it is too old or has too much log after it."""
        return (
            self.base is None
            or self._number - self.base.number >= SEGMENTS_MAX
            or self._log_bytes > max(self._base_bytes, LOG_BYTES_MIN)
            or self._clock.monotonic_ms() - self._base_at_ms >= BASE_AGE_MS_MAX
        )

    async def write_segment(self, card: pb.RecoveryCard) -> None:
        """Writes the pending entries as the next segment, or ends the chain if it has missed entries."""
        async with self._writing:
            began_ms, at_ms = self._clock.monotonic_ms(), await self._confirmed_ms()
            entries, size_bytes = self._pending[:], self._pending_bytes
            if self._store.snapshot.index != self.index + len(entries):
                self.ended = True
                return
            context = pb.RecoverySegment(identity=await asyncio.to_thread(self._read_identity), card=card)
            part = self._part(self._number + 1, self.index + len(entries), at_ms, is_base=False)
            await self._write(part, _segment(entries, None if context == self._context else context), size_bytes)
            del self._pending[: len(entries)]
            self._pending_bytes -= size_bytes
            self._log_bytes += size_bytes
            self._number, self.index, self._context, self._segment_at_ms = part.number, part.index, context, began_ms

    async def write_base(self) -> None:
        """Writes a new base backup to the outbox, and deletes the files that it makes obsolete."""
        async with self._writing:
            number, log_bytes, self._context = self._number, self._log_bytes, None
        at_ms = await self._confirmed_ms()
        async with read_contents(self._store, self._read_identity, self._clock) as contents:
            part, size_bytes = self._part(number, contents.info.index, at_ms, is_base=True), contents.size_bytes()
            await self._write(part, contents.pieces(), size_bytes)
        self.base, self._base_bytes, self._base_at_ms = part, size_bytes, self._clock.monotonic_ms()
        self._log_bytes -= log_bytes
        old = [
            stored
            for stored in self.files
            if (stored != part if stored.is_base else stored.number <= number - _SEGMENTS_BEFORE_BASE)
        ]
        names = [self.files.pop(obsolete).name for obsolete in old]
        await asyncio.to_thread(self._delete, names)

    async def _confirmed_ms(self) -> int:
        """Returns a time before which every acknowledged write is applied here. A deposed leader cannot confirm one."""
        at_ms = self._clock.now_ms()
        await self._store.read_barrier()
        return at_ms

    def _part(self, number: int, index: int, at_ms: int, *, is_base: bool) -> Part:
        return Part(key_id=self._key.id, chain=self.id, number=number, index=index, at_ms=at_ms, is_base=is_base)

    async def _write(self, part: Part, pieces: Iterable[bytes], size_bytes: int) -> None:
        """Encrypts the pieces into the part's file in the outbox, and records that file."""
        used_bytes = sum(file.size_bytes for file in self.files.values())
        self.files[part] = await asyncio.to_thread(self._seal, part.name, pieces, size_bytes, used_bytes)

    def _seal(self, name: str, pieces: Iterable[bytes], size_bytes: int, used_bytes: int) -> pb.RecoveryFile:
        """Encrypts the pieces into a file of the outbox, and returns its description. Raises DiskFull or OSError."""
        make_private_directory(self.directory)
        disk = shutil.disk_usage(self.directory)
        nearly_full = disk_room.nearly_full(free_bytes=disk.free - size_bytes, total_bytes=disk.total)
        if nearly_full and used_bytes + size_bytes > disk.free // _RESERVE_SHARE:
            raise DiskFull(f"the disk of {self.directory.parent} is nearly full", remedy="free space")
        digest = hashlib.sha256()
        try:
            with (self.directory / name).open("wb") as file:
                for piece in sealing.seal(pieces, self._key, name):
                    if self.ended:
                        raise InterruptedError("the chain has ended")
                    file.write(piece)
                    digest.update(piece)
                return pb.RecoveryFile(name=name, size_bytes=file.tell(), sha256=digest.digest())
        except OSError:
            self._delete([name])
            raise

    def _delete(self, names: Iterable[str]) -> None:
        for name in names:
            (self.directory / name).unlink(missing_ok=True)


def _segment(entries: Iterable[LogEntry], context: pb.RecoverySegment | None) -> Iterable[bytes]:
    """Yields a segment's encoding lazily, so that the writing thread encodes it. Concatenated messages parse as one."""
    if context is not None:
        yield context.SerializeToString()
    for entry in entries:
        encoded = pb.RecoveryEntry(index=entry.index, term=entry.term, data=entry.data)
        yield pb.RecoverySegment(entries=[encoded]).SerializeToString()
