"""Writes the snapshot of a bucket. It reads only the objects that the newest snapshot or checkpoint lacks.

The bucket is not frozen. Each version is read by the id of its data, so it is whole even if it is replaced meanwhile.
"""

import contextlib
import itertools
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final, NamedTuple, Protocol

from msgspec.structs import replace

from cloudless.backups.repository import manifest, object_list
from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import Piece
from cloudless.backups.repository.object_list import Listed, Version
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition

GONE, UNREADABLE = "gone", "unreadable"  # why a range cannot be read: its object was deleted, or its chunks are away
SOURCE_FAILED: Final = "BucketUnavailable"  # the reason of a source's errors
READ_BYTES: Final = 4 * 2**20
CHECKPOINT_S: Final = 300.0
_SEGMENT_BYTES: Final = 16 * READ_BYTES  # a checkpoint can be written between two segments of an object
_SMALL_BYTES, _SMALL_AT_ONCE = 2**18, 16
_SAMPLE_CHUNKS: Final = 16  # of the old chunks, and of the new ones

Position = tuple[str, str]  # a key and a version id
Range = tuple[str, int, int]  # a data id, a start and a stop


class Source(Protocol):
    """Reads the bucket. Both methods raise CloudlessError."""

    def page(self, after: Position) -> tuple[list[Version], Position | None]:
        """Returns the next versions, and where the listing continues."""
        ...

    def read(self, ranges: Sequence[Range]) -> list[bytes | str]:
        """Returns for each range its bytes, GONE or UNREADABLE."""
        ...


class Copied(NamedTuple):
    snapshot: Reference
    unreadable: list[str]  # keys


class _NoData(Exception):
    """Signals that a range cannot be read. Its argument is GONE or UNREADABLE."""


@dataclass(eq=False, repr=False)
class Copier:
    """Writes one snapshot. It reuses no data of snapshots before `floor_id`, which a prune may be deleting."""

    repository: Repository
    source: Source
    progress: Progress
    _: KW_ONLY
    about: About
    notes: Mapping[str, bytes]
    floor_id: int
    seconds: Callable[[], float]
    rng: random.Random

    def __post_init__(self) -> None:
        self._writer = SnapshotWriter(self.repository, self.about.id)
        self._known: dict[str, Listed] = {}  # by data id: the stored start, or all, of versions not listed yet
        self._listed: list[Listed] = []
        self._ahead: dict[str, bytes | str] = {}  # small objects, by data id
        self._checkpoint: Reference | None = None
        self._checkpoint_at_s = self.seconds() + CHECKPOINT_S

    def run(self) -> Copied:
        """Copies the bucket, checks a sample, and writes the snapshot. Raises CloudlessError."""
        with contextlib.closing(self._writer):
            self.progress.step = "reading the previous snapshot"
            self._build_on_newest()
            self.progress.step = "copying"
            try:
                self._copy_all()
            except CloudlessError as error:
                if error.reason == SOURCE_FAILED:  # the destination still works, so the retry need lose nothing
                    with contextlib.suppress(CloudlessError):
                        self._write_checkpoint()
                raise
            self.progress.step = "checking a sample"
            self._check_sample()
            size_bytes = sum(version.size for version, _ in self._listed if not version.unreadable)
            self.progress.size_bytes, self.progress.files = size_bytes, len(self._listed)
            missing = [version.key for version, _ in self._listed if version.unreadable]
            about = replace(self.about, size_bytes=size_bytes, files=len(self._listed), unreadable=len(missing))
            return Copied(self._write(self._listed, about), missing)

    def _build_on_newest(self) -> None:
        """Loads the newest earlier snapshot or checkpoint, so that its stored data is reused."""
        earlier = [
            reference for reference in self.repository.references() if self.floor_id <= reference.id < self.about.id
        ]
        with contextlib.suppress(Corrupt):  # then everything is uploaded again
            roots = [self.repository.root(reference) for reference in earlier if reference.id == earlier[-1].id]
            for root in sorted(roots, key=lambda candidate: candidate.about is None or candidate.about.partial)[:1]:
                listed = object_list.read(self.repository, root)
                self._writer.build_on(root, compact=True)
                for version, pieces in listed:
                    if stored := list(itertools.takewhile(lambda piece: piece.id in self._writer.locations, pieces)):
                        self._known[version.data_id] = Listed(version, stored)

    def _copy_all(self) -> None:
        """Lists all versions of the bucket and copies their data, relisting once a key that vanished."""
        after: Position | None = ("", "")
        key, seen, relisted = "", set[str](), set[str]()
        while after is not None:
            page, after = self.source.page(after)
            for index, version in enumerate(page):
                if version.key != key:
                    key, seen = version.key, set()
                if version.version_id in seen:  # a listing repeats them if it continues at a deleted null version
                    continue
                seen.add(version.version_id)
                try:
                    listed = Listed(version, self._pieces(version, page[index:]))
                except _NoData as cause:
                    if cause.args == (GONE,) and version.key not in relisted:  # the page is too old
                        relisted.add(version.key)
                        while self._listed and self._listed[-1].version.key == version.key:
                            self._listed.pop()
                        key, after = "", (self._listed[-1].version.key if self._listed else "", "")
                        break
                    listed = Listed(replace(version, unreadable=True), ())
                self._listed.append(listed)
                self.progress.files = len(self._listed)
            self._ahead.clear()
            if len(self._listed) > manifest.ENTRIES_MAX:
                raise FailedPrecondition(
                    f"the bucket has more than {manifest.ENTRIES_MAX:,} objects and versions",
                    reason="BucketTooLarge",
                    remedy="expire old versions, or split it into several buckets",
                )

    def _pieces(self, version: Version, following: Sequence[Version]) -> list[Piece]:
        """Uploads the part of a version that is not stored yet, with checkpoints, and returns all its pieces."""
        known = self._known.get(version.data_id)
        pieces = list(known.pieces) if known and known.version.etag == version.etag else []
        self._known[version.data_id] = Listed(version, pieces)
        position = sum(piece.size for piece in pieces)
        self.progress.size_bytes += position
        while position < version.size:
            stop = min(version.size, position + _SEGMENT_BYTES)
            pieces += self._writer.add(self._blocks(version, position, stop, following), position)
            position = stop
            if self.seconds() >= self._checkpoint_at_s:
                self._write_checkpoint()
        del self._known[version.data_id]
        return pieces

    def _blocks(self, version: Version, start: int, stop: int, following: Sequence[Version]) -> Iterator[bytes]:
        """Yields a range of a version in blocks, and prefetches small `following` objects. Raises _NoData."""
        if version.size <= _SMALL_BYTES and not start and version.data_id not in self._ahead:
            new = (item for item in following[1:] if 0 < item.size <= _SMALL_BYTES and item.data_id not in self._known)
            batch = [version, *itertools.islice(new, _SMALL_AT_ONCE - 1)]
            blocks = self.source.read([(small.data_id, 0, small.size) for small in batch])
            self._ahead = {small.data_id: block for small, block in zip(batch, blocks, strict=True)}
        for at in range(start, stop, READ_BYTES):
            wanted = (version.data_id, at, min(stop, at + READ_BYTES))
            block = self._ahead.pop(version.data_id, None) or self.source.read([wanted])[0]
            if isinstance(block, str) or len(block) != wanted[2] - at:
                raise _NoData(block if isinstance(block, str) else UNREADABLE)
            self.progress.size_bytes += len(block)
            yield block

    def _check_sample(self) -> None:
        """Reads back a sample of old and new chunks before the snapshot is listed. Raises Corrupt if one differs."""
        self._writer.flush()
        own, locations = f"{self.about.id:019}", self._writer.locations
        sizes = {piece.id: piece.size for entry in self._listed for piece in entry.pieces}
        for new in (False, True):
            ids = [chunk for chunk in sizes if locations[chunk].pack.startswith(own) == new]
            sample = self.rng.sample(ids, min(len(ids), _SAMPLE_CHUNKS))
            for _ in self.repository.fetch({chunk: sizes[chunk] for chunk in sample}, locations):
                pass

    def _write_checkpoint(self) -> None:
        """Writes a partial snapshot of what is copied so far, and schedules the next checkpoint."""
        began_s = self.seconds()
        self._checkpoint = self._write([*self._listed, *self._known.values()], replace(self.about, partial=True))
        self._checkpoint_at_s = self.seconds() + max(CHECKPOINT_S, 10 * (self.seconds() - began_s))

    def _write(self, listed: Sequence[Listed], about: About) -> Reference:
        """Writes the object list as a snapshot or checkpoint, and deletes the previous checkpoint."""
        lines = object_list.encode(listed, self._writer.locations)
        written = self._writer.finish_list(
            lines, (piece for entry in listed for piece in entry.pieces), self.notes, about
        )
        if self._checkpoint is not None and self._checkpoint != written:
            with contextlib.suppress(CloudlessError):  # a prune deletes it otherwise
                self.repository.objects.delete(self._checkpoint.object_name)
        return written
