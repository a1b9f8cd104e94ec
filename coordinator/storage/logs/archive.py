"""Lists, reads, writes and deletes the segments in the archive's bucket. They are ordinary objects of one chunk."""

import asyncio
import hashlib
import secrets
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, Protocol

from google.protobuf.message import Message
from msgspec.structs import replace

from cloudless.aio import work_pool
from cloudless.api.v1 import object_pb2 as pb
from cloudless.backups.repository.cipher import ChunkCipher
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core import log_archive, object_store
from cloudless.coordinator.storage.logs import segments
from cloudless.coordinator.storage.logs.segments import Line, Packed, Segment
from cloudless.coordinator.storage.objects import limits, reads, writes
from cloudless.coordinator.storage.objects.commands import StoredVersion
from cloudless.coordinator.storage.objects.committer import Committer, Write
from cloudless.coordinator.storage.objects.draft import ObjectEdits
from cloudless.coordinator.storage.objects.listing import END
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, Unavailable
from cloudless.resources.bucket.model import Bucket

SHARE: Final = "_logs"  # of the work pool
OBJECTS_MAX: Final = 100_000
INLINE_BYTES_MAX: Final = object_store.INLINE_BUDGET_BYTES // 4  # the rest is for users' objects
_INLINE_PIECES_MAX: Final = 128
_HOLDERS_S: Final = 10.0
_DELETIONS_AT_ONCE: Final = 250
_LISTING: Final = "SELECT key, size, data FROM objects WHERE bucket = ? AND key >= ? AND key < ? ORDER BY key LIMIT ?"


class Chunks(Protocol):
    async def put(self, chunk: bytes, *, size: int, replication_factor: int) -> pb.Blob: ...
    async def get(self, extent: pb.Extent) -> bytes: ...


class Archive:
    """Accesses the archive's segments. `data_key` returns the key of the bucket. Methods raise CloudlessError."""

    def __init__(self, store: Store[State], chunks: Chunks, data_key: Callable[[State], bytes]) -> None:
        self._store, self._chunks, self._data_key = store, chunks, data_key
        self._committer = Committer(store)

    def bucket(self) -> Bucket:
        return _bucket(self._store.snapshot.state)

    async def listed(self, directories: Iterable[str] = ("",), *, since_ms: int = 0) -> list[Segment]:
        """Returns the segments with lines from `since_ms` on, as of one moment. They stay readable for an hour."""
        uid, start = self.bucket().uid, b"%013d" % since_ms if since_ms else b""

        def query(view: View) -> list[Segment]:
            ranges = ((uid, prefix + start, prefix + END, 2 * OBJECTS_MAX) for prefix in map(str.encode, directories))
            rows = (row for bounds in ranges for row in view.query(_LISTING, bounds))
            return list(filter(None, (segments.parse_key(key.decode(), size, data) for key, size, data in rows)))

        return await self._store.tables.read(query)

    async def read(self, segment: Segment, *, share: str = SHARE) -> list[Line]:
        """Fetches, decrypts and unpacks the segment, and returns its lines."""
        if segment.format > segments.FORMAT:
            raise FailedPrecondition(
                f"a segment has format {segment.format}, which needs a newer coordinator; upgrade it",
                reason="CoordinatorTooOld",
            )
        bucket, cipher = self.bucket(), self._cipher()
        request = pb.ListExtentsRequest(data_id=segment.data_id, stop=segment.size_bytes)
        extent = (await self._store.tables.read(lambda view: reads.list_extents(view, bucket, request))).extents[0]
        if extent.size != segment.size_bytes:
            raise Corrupt("the object is not a segment of the log archive", reason="BadLogSegment")
        chunk = extent.inline or await self._chunks.get(extent)
        return await work_pool.run(share, lambda: segments.unpack(cipher.decrypt(chunk, extent.size)))

    async def write(self, directory: str, lines: Sequence[Line]) -> set[str]:
        """Stores the lines on the holders, and returns the keys."""
        packed = await work_pool.run(SHARE, segments.pack, lines)
        return {await self._put(directory, piece, inline=False) for piece in packed}

    async def write_recent(self, lines: Callable[[], Iterable[Line]]) -> None:
        """Stores the lines as recent segments. Small objects go into the coordinators' tables. So do pieces of larger
        ones while the holders refuse writes: with two holders, that is the case just when the last lines of one of them
        matter."""
        packed = await work_pool.run(SHARE, segments.pack, lines())
        small = [piece for piece in packed if len(piece.data) <= self._inline_max_bytes()]
        try:
            async with asyncio.timeout(_HOLDERS_S if self._inline_max_bytes() and not small else None):
                for part in packed:
                    await self._put(segments.RECENT, part, inline=part in small)
            return
        except TimeoutError:
            failure: CloudlessError = Unavailable("the holders did not answer in time", reason="HolderSlow")
        except CloudlessError as error:
            failure = error
        bytes_max = self._inline_max_bytes()
        if small or not bytes_max or sum(len(piece.data) for piece in packed) > _INLINE_PIECES_MAX * bytes_max:
            raise failure
        pieces = await work_pool.run(SHARE, _small_pieces, lines(), bytes_max)
        await _all(self._put(segments.RECENT, piece, inline=True) for piece in pieces)

    async def delete(self, keys: Sequence[str]) -> None:
        """Removes the latest version of each key from the archive's bucket, in batches."""

        def decide(key: bytes, draft: ObjectEdits) -> None:
            """Removes the key's latest version in the draft."""
            if (latest := draft.history(key).latest()) is not None:  # also with versioning, which would keep it
                draft.history(key).remove(latest)

        for start in range(0, len(keys), _DELETIONS_AT_ONCE):
            some = map(str.encode, keys[start : start + _DELETIONS_AT_ONCE])
            await _all(self._commit(self.bucket(), key, partial(decide, key)) for key in some)

    async def _put(self, directory: str, packed: Packed, *, inline: bool) -> str:
        """Encrypts and stores a packed segment in the directory, and returns its object key."""
        bucket, size = self.bucket(), len(packed.data)
        chunk, etag = self._cipher().encrypt(packed.data), hashlib.md5(packed.data, usedforsecurity=False).hexdigest()
        if inline:
            blob = pb.Blob(size=size, ticket=self._store.applied_index, extents=[pb.Extent(size=size, inline=chunk)])
        else:
            blob = await self._chunks.put(chunk, size=size, replication_factor=bucket.spec.replication_factor)
        key, stored = segments.key_of(directory, packed, etag), limits.packed(blob)
        version = StoredVersion(key.encode(), size=size, etag=etag)
        await self._commit(
            bucket, version.key, lambda draft: writes.put_object(draft, version, stored, pb.WriteCondition())
        )
        return key

    async def _commit(self, bucket: Bucket, key: bytes, decide: Callable[[ObjectEdits], Message | None]) -> None:
        """Commits one write to the key, whose edits `decide` makes on a draft."""
        request = secrets.token_bytes(16)  # it also tells apart the data of the objects in one entry
        await self._committer.commit(Write(partial(_bucket, uid=bucket.uid), [key], decide, request))

    def _cipher(self) -> ChunkCipher:
        return ChunkCipher(self._data_key(self._store.snapshot.state))

    def _inline_max_bytes(self) -> int:
        """Returns the largest size that may be stored inline, or 0 if the inline budget is used up."""
        state = self._store.snapshot.state
        has_room = object_store.usage_of(state, self.bucket()).inline_bytes < INLINE_BYTES_MAX
        return object_store.inline_max_bytes(state) if has_room else 0


def _bucket(state: State, uid: int = 0) -> Bucket:
    """Returns the log archive's bucket, and raises if it is missing or has another `uid`."""
    bucket = log_archive.archive_bucket(state)
    if bucket is None or uid not in (0, bucket.uid):
        raise FailedPrecondition("the bucket of the log archive was deleted", reason="NoLogArchive")
    return bucket


def _small_pieces(lines: Iterable[Line], bytes_max: int) -> list[Packed]:
    """Packs the lines into pieces of at most `bytes_max`. A line that does not fit alone is cut, so it holds up no
    others."""
    pieces = segments.pack(lines, bytes_max)
    for place, piece in enumerate(pieces):
        while len(piece.data) > bytes_max:
            (line,) = segments.unpack(piece.data)
            (piece,) = segments.pack([replace(line, text=line.text[: len(line.text) // 2] + "…")])
        pieces[place] = piece
    return pieces


async def _all(calls: Iterable[Awaitable[object]]) -> None:
    """Awaits all calls concurrently, and then raises the first error, if any."""
    for outcome in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
