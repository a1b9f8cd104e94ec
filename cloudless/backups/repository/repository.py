"""Reads and writes the objects of one volume's snapshots, format 1, which must stay readable in every release.

    packs/ID-RANDOM   chunks in the format of `cipher`, one after another
    roots/ID-DIGEST   "CLSN", format (1 byte), then frames: plain size, stored size (4 bytes each), chunk

ID is that of the snapshot that wrote the object, in 19 digits. No name is written twice with different bytes, so a
stale node cannot replace anything. A root holds JSON: the chunks of the file list (`manifest`), every pack that the
snapshot uses, the agent's own files in the volume, and a description (`About`). DIGEST is the BLAKE3 of the root, and
each chunk is named by a keyed BLAKE3 of its plaintext. So the digest verifies the whole snapshot.
"""

import contextlib
import functools
import io
import itertools
import json
import re
import secrets
import struct
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple, Protocol

import msgspec
from blake3 import blake3

from cloudless.backups.repository import manifest
from cloudless.backups.repository.about import About
from cloudless.backups.repository.cipher import CHUNK_BYTES, ChunkCipher
from cloudless.backups.repository.manifest import Entry, Location, Piece, damaged
from cloudless.errors import Corrupt, FailedPrecondition, NotFound

if TYPE_CHECKING:
    from pyfastcdc import FastCDC

PACKS, ROOTS = "packs/", "roots/"
PACK_BYTES: Final = 8 * 2**20
TRANSFERS: Final = 3  # concurrent transfers
_MAGIC, _FORMAT = b"CLSN", b"\x01"
_FRAME: Final = struct.Struct(">II")
_ROOT_BYTES_MAX: Final = 64 * 2**20
_CHUNK_BYTES_MIN: Final = 128 * 2**10
_ROOT_NAME: Final = re.compile(r"roots/([0-9]{19})-([0-9a-f]{64})")
_INVALID: Final = (ValueError, LookupError, TypeError, AttributeError, RecursionError)
_WINDOW_BYTES: Final = 64 * 2**20  # fetched together, so that small files share requests
_GAP_BYTES_MAX: Final = 64 * 2**10  # downloading a gap of this size is cheaper than another request


class Objects(Protocol):
    """Declares the part of `S3Directory` that snapshots use."""

    def put(self, name: str, data: bytes) -> None: ...

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes: ...

    def delete(self, name: str) -> None: ...

    def sizes(self, prefix: str = "") -> dict[str, int]: ...


class Reference(NamedTuple):
    id: int
    root: str  # the digest; empty: the snapshot is still being taken

    @property
    def object_name(self) -> str:
        return f"{ROOTS}{self.id:019}-{self.root}"


@dataclass(frozen=True, slots=True)
class Root:
    manifest: Sequence[Piece]
    locations: dict[str, Location]  # by chunk id; `Repository.entries` adds the files' chunks
    packs: Mapping[str, int]  # sizes, by pack
    notes: Mapping[str, bytes]  # the agent's own files, by name
    about: About | None = None  # None: written by an older agent


_Amount = Annotated[int, msgspec.Meta(ge=0, le=2**32)]


class ListedChunk(msgspec.Struct, array_like=True, gc=False):
    offset: int
    size: int
    id: str
    pack: str
    pack_offset: _Amount
    stored_size: _Amount


class Line(msgspec.Struct, gc=False, rename={"chunks": "c", "link": "h"}):
    """Holds what a writer needs of a line of its parent's list. It decodes ten times faster than an entry."""

    chunks: tuple[ListedChunk, ...] = ()
    link: Any = None


class OtherKey(Corrupt):
    """A snapshot's root has its recorded digest, so it is intact, but the key does not decrypt it."""


class Repository:
    """Reads the snapshots in one repository. Every method blocks, and raises Corrupt (SnapshotCorrupt) and the errors
    of `objects`."""

    def __init__(self, objects: Objects, key: bytes) -> None:
        self.objects = objects
        self.cipher = ChunkCipher(key)
        self._id_key = blake3(key, derive_key_context="cloudless snapshot chunk id v1").digest()
        self._seed = int.from_bytes(blake3(key, derive_key_context="cloudless snapshot chunker v1").digest(4))

    @functools.cached_property
    def _chunker(self) -> FastCDC:
        from pyfastcdc import FastCDC  # only nodes have it, and only writing needs it

        # The average chunk is half of the cipher's maximum size.
        return FastCDC(384 * 2**10, min_size=_CHUNK_BYTES_MIN, max_size=CHUNK_BYTES, seed=self._seed)

    def chunk_id(self, data: bytes) -> str:
        return blake3(data, key=self._id_key).hexdigest()

    def split(self, blocks: Iterable[bytes]) -> Iterator[bytes]:
        """Splits the bytes by content-defined chunking. The boundaries do not depend on how `blocks` is divided."""
        pending = bytearray()
        for block in blocks:
            pending += block
            if len(pending) >= 4 * CHUNK_BYTES:
                *whole, rest = self._cut(bytes(pending))
                yield from whole
                pending = bytearray(rest)
        if pending:
            yield from self._cut(bytes(pending))

    def _cut(self, data: bytes) -> list[bytes]:
        """Splits data into content-defined chunks."""
        return [data] if len(data) <= _CHUNK_BYTES_MIN else [bytes(chunk.data) for chunk in self._chunker.cut_buf(data)]

    def references(self) -> list[Reference]:
        """Lists the snapshots whose roots are in the bucket, by id."""
        return references_in(self.objects.sizes(ROOTS))

    def root(self, snapshot: Reference) -> Root:
        """Downloads, verifies and decrypts a snapshot's root object."""
        if not manifest.DIGEST.fullmatch(snapshot.root):
            raise damaged("its record has no valid digest")
        stored = self._get(snapshot.object_name, _ROOT_BYTES_MAX)
        if blake3(stored).hexdigest() != snapshot.root or not stored.startswith(_MAGIC):
            raise damaged(f"{snapshot.object_name} does not have the recorded digest")
        if stored[4:5] != _FORMAT:
            raise FailedPrecondition(
                "the snapshot has a newer format than this version reads",
                reason="SnapshotTooNew",
                remedy="upgrade the node, or cloudlessctl",
            )
        try:
            document = json.loads(self._unframe(stored))
            locations: dict[str, Location] = {}
            pieces = manifest.decode_pieces(document["manifest"], manifest.BYTES_MAX, locations)
            packs = {name: manifest.number(size, 2**32) for name, size in document["packs"].items()}
            notes = {name: text.encode("latin-1") for name, text in document["notes"].items()}
            about = msgspec.convert(document.get("about"), About | None)
        except (*_INVALID, struct.error, msgspec.ValidationError):
            raise damaged(f"{snapshot.object_name} is invalid") from None
        if about is not None and about.id != snapshot.id:
            raise damaged(f"{snapshot.object_name} was written under another name")
        return Root(pieces, locations, packs, notes, about)

    def entries(self, root: Root) -> list[Entry]:
        """Returns the files of a volume's snapshot."""
        return manifest.decode(self.lines(root), root.locations)

    def chunk_sizes(self, root: Root) -> dict[str, int]:
        """Returns the plaintext size of each data chunk of any snapshot, by id. Adds the chunks to `root.locations`."""
        sizes: dict[str, int] = {}
        for line in self.lines(root):
            try:
                pieces = manifest.decode_pieces(json.loads(line).get("c", ()), 2**63, root.locations)
            except _INVALID:
                raise damaged("its file list is invalid") from None
            if any(sizes.setdefault(piece.id, piece.size) != piece.size for piece in pieces):
                raise damaged("a chunk is listed with two sizes")
        return sizes

    def lines(self, root: Root) -> Iterator[bytes]:
        """Downloads a snapshot's list, and returns its lines: JSON objects, whose "c" is from `encode_pieces`."""
        try:
            chunks = dict(self.fetch({piece.id: piece.size for piece in root.manifest}, root.locations))
        except Corrupt as error:
            error.message += "; its file list is there, so none of its files can be read"
            raise
        if any(len(chunks[piece.id]) != piece.size for piece in root.manifest):
            raise damaged("a chunk is listed with two sizes")
        return io.BytesIO(b"".join(chunks[piece.id] for piece in root.manifest))

    def fetch(self, sizes: Mapping[str, int], locations: Mapping[str, Location]) -> Iterator[tuple[str, bytes]]:
        """Yields each chunk id in `sizes` with its verified plaintext, in the order of the packs."""
        for chunk_id, data in self.salvage(sizes, locations):
            if isinstance(data, Corrupt):
                raise data
            yield chunk_id, data

    def salvage(
        self, sizes: Mapping[str, int], locations: Mapping[str, Location]
    ) -> Iterator[tuple[str, bytes | Corrupt]]:
        """Yields chunks like `fetch`, but a missing or altered one yields its error, and the others follow."""

        def download(ids: Sequence[str]) -> bytes:
            """Downloads the range of one pack that covers these chunks."""
            first, end = locations[ids[0]], max(locations[chunk].offset + locations[chunk].size for chunk in ids)
            return self._get(PACKS + first.pack, end - first.offset, first.offset)

        def unpack(ids: Sequence[str], downloading: Future[bytes]) -> Iterator[tuple[str, bytes | Corrupt]]:
            """Yields the id of each downloaded chunk with its verified plaintext, or with its Corrupt error."""
            for chunk_id in ids:
                pack, offset, size = locations[chunk_id]
                start = offset - locations[ids[0]].offset
                try:
                    plain = self._decrypt(downloading.result()[start : start + size], sizes[chunk_id], PACKS + pack)
                    if self.chunk_id(plain) != chunk_id:
                        raise damaged(f"{PACKS}{pack} contains a chunk that does not match the file list")
                except Corrupt as error:
                    yield chunk_id, error.with_traceback(None)  # which would keep the download in memory
                else:
                    yield chunk_id, plain

        with ThreadPoolExecutor(TRANSFERS) as threads:
            running: deque[tuple[Sequence[str], Future[bytes]]] = deque()
            for ids in _ranges(sizes, locations):
                running.append((ids, threads.submit(download, ids)))
                if len(running) > TRANSFERS:
                    yield from unpack(*running.popleft())
            while running:
                yield from unpack(*running.popleft())

    def contents(self, pieces: Iterator[Piece], locations: Mapping[str, Location]) -> Iterator[bytes | None]:
        """Yields the bytes of each piece in order, or None for one that is missing or altered."""
        while True:
            window, size_bytes = [], 0
            while size_bytes < _WINDOW_BYTES and (piece := next(pieces, None)) is not None:
                window.append(piece)
                size_bytes += piece.size
            if not window:
                return
            chunks = dict(self.salvage({part.id: part.size for part in window}, locations))
            for part in window:
                data = chunks[part.id]
                yield data if isinstance(data, bytes) and len(data) == part.size else None

    def _unframe(self, stored: bytes) -> bytearray:
        """Decrypts and joins the frames of a stored root. Raises OtherKey if the key does not fit."""
        plain, at = bytearray(), len(_MAGIC + _FORMAT)
        while at < len(stored):
            size, stored_size = _FRAME.unpack_from(stored, at)
            at += _FRAME.size + stored_size
            try:
                plain += self.cipher.decrypt(stored[at - stored_size : at], size)
            except Corrupt:
                raise OtherKey(
                    "the snapshot was written with another password or key",
                    reason="SnapshotCorrupt",  # for checks and schedules, it is as unusable as a damaged one
                    remedy="put the earlier PASSWORD back into the destination's secret, or use a newer snapshot",
                ) from None
            if len(plain) > _ROOT_BYTES_MAX:
                raise ValueError
        return plain

    def _decrypt(self, chunk: bytes, size: int, source: str) -> bytes:
        """Decrypts a chunk, and raises Corrupt, naming the source, if it was altered."""
        try:
            return self.cipher.decrypt(chunk, size)
        except Corrupt:
            raise damaged(f"{source} was altered, or written with another key") from None

    def _get(self, name: str, bytes_max: int, offset: int | None = None) -> bytes:
        """Reads an object or a range of it, and raises Corrupt if it is missing or too short."""
        try:
            return self.objects.get(name, bytes_max=bytes_max, offset=offset)
        except NotFound:
            raise damaged(f"{name} is missing from the bucket") from None
        except FailedPrecondition as error:
            if error.reason != "InvalidRange":
                raise
            raise damaged(f"{name} is shorter than it was written") from None


def _decode_lines(lines: Sequence[bytes]) -> list[Line]:
    """Decodes the JSON lines of a file list, and raises Corrupt if any is invalid."""
    with contextlib.suppress(msgspec.DecodeError, *_INVALID):  # unlike json, it refuses a lone surrogate in a name
        return list(map(msgspec.json.Decoder(Line).decode, lines))
    try:
        return [msgspec.convert(json.loads(line), Line) for line in lines]
    except (msgspec.ValidationError, *_INVALID):
        raise damaged("its file list is invalid") from None


def references_in(names: Iterable[str]) -> list[Reference]:
    """Returns the snapshots whose roots are among these objects, by id."""
    return sorted(Reference(int(match[1]), match[2]) for match in map(_ROOT_NAME.fullmatch, names) if match)


def _ranges(ids: Iterable[str], locations: Mapping[str, Location]) -> Iterator[list[str]]:
    """Yields the groups of nearby chunks in one pack that one request can fetch."""
    group: list[str] = []
    for chunk_id in sorted(ids, key=locations.__getitem__):
        if group:
            first, last, this = locations[group[0]], locations[group[-1]], locations[chunk_id]
            near = this.offset <= last.offset + last.size + _GAP_BYTES_MAX and this.offset - first.offset < PACK_BYTES
            if this.pack != first.pack or not near:
                yield group
                group = []
        group.append(chunk_id)
    if group:
        yield group


class SnapshotWriter:
    """Uploads the chunks that the parent snapshot lacks, then the root. Not thread-safe. Call `close`."""

    def __init__(
        self, repository: Repository, snapshot_id: int, *, token: Callable[[int], str] = secrets.token_hex
    ) -> None:
        self.locations: dict[str, Location] = {}  # the chunks that need no upload, by id
        self.is_compact = True  # the finished snapshot uses at least half of each of its packs
        self._repository = repository
        self._id = snapshot_id
        self._token = token
        self._pack_sizes: dict[str, int] = {}
        self._pack_name, self._pack = "", bytearray()
        self._threads = ThreadPoolExecutor(TRANSFERS)
        self._uploads: deque[Future[None]] = deque()

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    def build_on(self, parent: Reference | Root, *, compact: bool) -> list[tuple[bytes, Line]]:
        """Reuses the chunks of `parent`, except in packs that the bucket has lost. `compact` also excludes packs that
        the parent uses less than half of, so that a few old chunks do not keep a whole pack forever. Several
        parents add up. Returns the lines of its list."""
        root = parent if isinstance(parent, Root) else self._repository.root(parent)
        lines = list(self._repository.lines(root))
        decoded = _decode_lines(lines)
        chunks = (chunk for line in decoded for chunk in line.chunks)
        root.locations.update(
            {chunk.id: Location(chunk.pack, chunk.pack_offset, chunk.stored_size) for chunk in chunks}
        )
        present = self._repository.objects.sizes(PACKS)
        used = dict.fromkeys(root.packs, 0)
        for pack, _, size in root.locations.values():
            used[pack] = used.get(pack, 0) + size
        self._pack_sizes |= {
            pack: size
            for pack, size in root.packs.items()
            if present.get(PACKS + pack) == size and not (compact and 2 * used[pack] < size)
        }
        if used.keys() <= self._pack_sizes.keys():
            self.locations |= root.locations
        else:
            self.locations |= {
                chunk: where for chunk, where in root.locations.items() if where.pack in self._pack_sizes
            }
        return list(zip(lines, decoded, strict=True))

    def add(self, blocks: Iterable[bytes], offset: int = 0) -> list[Piece]:
        """Stores contiguous data that starts at `offset` of its file."""
        pieces = []
        for data in self._repository.split(blocks):
            pieces.append(Piece(offset, len(data), chunk_id := self._repository.chunk_id(data)))
            offset += len(data)
            if chunk_id not in self.locations:
                chunk = self._repository.cipher.encrypt(data)
                self._pack_name = self._pack_name or f"{self._id:019}-{self._token(8)}"
                self.locations[chunk_id] = Location(self._pack_name, len(self._pack), len(chunk))
                self._pack += chunk
                if len(self._pack) >= PACK_BYTES:
                    self._flush(running_max=TRANSFERS)
        return pieces

    def finish(self, entries: Sequence[Entry], notes: Mapping[str, bytes], about: About | None = None) -> Reference:
        """Completes the snapshot of a volume."""
        pieces = (piece for entry in entries for piece in entry.pieces)
        return self.finish_list(manifest.encode(entries, self.locations), pieces, notes, about)

    def finish_list(
        self,
        lines: Iterable[bytes],
        pieces: Iterable[Piece | ListedChunk],
        notes: Mapping[str, bytes],
        about: About | None,
    ) -> Reference:
        """Completes a snapshot of any kind. `pieces` are all that `lines` name. May be called again, for a later
        snapshot with the same id."""
        listed = self.add(lines)
        self.flush()
        used_bytes = defaultdict[str, int](int)
        for chunk_id in dict.fromkeys([piece.id for piece in itertools.chain(pieces, listed)]):
            pack, _, size = self.locations[chunk_id]
            used_bytes[pack] += size
        self.is_compact = all(2 * size >= self._pack_sizes[pack] for pack, size in used_bytes.items())
        packs = {pack: self._pack_sizes[pack] for pack in used_bytes}
        return self._write_root(Root(listed, self.locations, packs, notes), about)

    def repeat(self, parent: Root, about: About | None) -> Reference:
        """Completes a snapshot that has the list of its parent. Raises Corrupt if that is damaged, or lacks a pack."""
        self._repository.lines(parent)
        present = self._repository.objects.sizes(PACKS)
        if any(present.get(PACKS + pack) != size for pack, size in parent.packs.items()):
            raise damaged("a pack is missing from the bucket")
        return self._write_root(parent, about)

    def _write_root(self, root: Root, about: About | None) -> Reference:
        """Encrypts and uploads the snapshot's root object, and returns the reference to it."""
        listed, notes = root.manifest, root.notes
        document: dict[str, Any] = {
            "manifest": manifest.encode_pieces(listed, root.locations),
            "packs": dict(sorted(root.packs.items())),
            "notes": {name: data.decode("latin-1") for name, data in sorted(notes.items())},
        }
        if about is not None:
            document["about"] = msgspec.to_builtins(msgspec.structs.replace(about, id=self._id))
        plain, stored = json.dumps(document, separators=(",", ":")).encode(), bytearray(_MAGIC + _FORMAT)
        for start in range(0, len(plain), CHUNK_BYTES):
            chunk = self._repository.cipher.encrypt(data := plain[start : start + CHUNK_BYTES])
            stored += _FRAME.pack(len(data), len(chunk)) + chunk
        if sum(piece.size for piece in listed) > manifest.BYTES_MAX or max(len(plain), len(stored)) > _ROOT_BYTES_MAX:
            raise FailedPrecondition(
                "the list of files exceeds 1 GiB", reason="VolumeTooLarge", remedy="split the volume or bucket"
            )
        snapshot = Reference(self._id, blake3(stored).hexdigest())
        self._repository.objects.put(snapshot.object_name, bytes(stored))
        return snapshot

    def flush(self) -> None:
        """Uploads the current pack, and waits until every chunk in `locations` is stored."""
        self._flush(running_max=0)

    def _flush(self, *, running_max: int) -> None:
        """Starts the upload of the current pack, and waits until at most `running_max` uploads run."""
        if self._pack:
            self._pack_sizes[self._pack_name] = len(self._pack)
            put = self._repository.objects.put
            self._uploads.append(self._threads.submit(put, PACKS + self._pack_name, bytes(self._pack)))
            self._pack_name, self._pack = "", bytearray()
        while len(self._uploads) > running_max:
            self._uploads.popleft().result()
