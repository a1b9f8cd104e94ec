"""Streams the files of a volume's snapshot as a tar archive."""

import dataclasses
import itertools
import stat
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from typing import Final

from cloudless.archive import tarstream
from cloudless.archive.sparse import Range, Sparse, coalesced
from cloudless.archive.tarstream import Kind
from cloudless.backups.repository import damage
from cloudless.backups.repository.manifest import Entry, Location, Piece
from cloudless.backups.repository.repository import Repository

AHEAD_BYTES: Final = 64 * 2**20  # of a file, read before its header is written, so that its name can show damage
_ZEROS_BYTES: Final = 2**20
_KINDS: Final = {stat.S_IFREG: Kind.FILE, stat.S_IFDIR: Kind.DIRECTORY, stat.S_IFLNK: Kind.SYMLINK}


@dataclasses.dataclass
class Damaged:
    """Lists the files that `tar_stream` could not read in full. Each has zeros in place of what is unreadable."""

    files: list[Entry] = dataclasses.field(default_factory=list)
    # Those whose header was written before the damage was found, with the name that they should have had.
    unmarked: list[tuple[Entry, bytes]] = dataclasses.field(default_factory=list)


def tar_stream(
    repository: Repository,
    entries: Sequence[Entry],
    locations: Mapping[str, Location],
    damaged: Damaged,
    *,
    marks_all: bool = False,
) -> Iterator[bytes]:
    """Yields a tar archive of the entries, relative to the volume's top, `./`, and adds to `damaged`. With `marks_all`,
    the rest of a large file is downloaded twice, so that none is `unmarked`. Raises BadArchive, and the errors of the
    repository."""
    contents = repository.contents((piece for entry in entries for piece in entry.pieces), locations)
    taken, written, broken = {entry.path for entry in entries}, list(entries), set[int]()
    for index, entry in enumerate(entries):
        ahead = [next(contents) for _ in entry.pieces[: _count_ahead(entry.pieces)]]
        rest = iter(entry.pieces[len(ahead) :] if marks_all else ())
        if None in ahead or entry.link in broken or None in repository.contents(rest, locations):
            written[index] = dataclasses.replace(entry, name=damage.name_aside(entry, taken))
            broken.add(index)
        header = _header(written[index], written)
        if header.kind is not Kind.FILE:
            yield tarstream.header(header)
        elif not (yield from _file(header, entry, itertools.chain(ahead, contents))) and index not in broken:
            damaged.unmarked.append((entry, damage.name_aside(entry, taken)))
            broken.add(index)
        if index in broken:
            damaged.files.append(entry)
    yield tarstream.END


def _count_ahead(pieces: Sequence[Piece]) -> int:
    """Returns how many of the first pieces fit into AHEAD_BYTES."""
    return sum(total <= AHEAD_BYTES for total in itertools.accumulate(piece.size for piece in pieces))


def _file(header: tarstream.Entry, entry: Entry, contents: Iterator[bytes | None]) -> Generator[bytes, None, bool]:
    """Yields one file's tar header and data, with zeros for unreadable pieces. Returns whether all were readable."""
    ranges = coalesced(_ranges(entry.pieces))
    stored_bytes = sum(length for _, length in ranges)
    sparse = Sparse(entry.size, ranges) if stored_bytes < entry.size else None
    yield tarstream.header(dataclasses.replace(header, size=stored_bytes, sparse=sparse))
    starts, end, whole = {offset for offset, _ in ranges}, 0, True
    for piece in entry.pieces:
        if piece.offset not in starts:  # `coalesced` may have turned the hole before it into data
            yield from (bytes(min(_ZEROS_BYTES, piece.offset - at)) for at in range(end, piece.offset, _ZEROS_BYTES))
        data = next(contents)
        yield bytes(piece.size) if data is None else data
        end, whole = piece.offset + piece.size, whole and data is not None
    yield tarstream.padding(stored_bytes)
    return whole


def _header(entry: Entry, entries: Sequence[Entry]) -> tarstream.Entry:
    """Returns the tar entry for a snapshot's entry; a hard link takes its target's metadata."""
    inode = entry if entry.link is None else entries[entry.link]
    kind = _KINDS.get(stat.S_IFMT(entry.mode), Kind.OTHER) if entry.link is None else Kind.HARDLINK
    return tarstream.Entry(
        _path(entry),
        kind,
        mode=stat.S_IMODE(inode.mode),
        mtime_s=inode.mtime_ns // 10**9,
        target=_text(entry.target) if entry.link is None else _path(inode),
        uid=inode.uid,
        gid=inode.gid,
        special=stat.S_IFMT(entry.mode) if kind is Kind.OTHER else 0,
        mtime_ns=inode.mtime_ns,
        atime_ns=inode.atime_ns,
        xattrs=tuple(sorted(entry.xattrs.items())),
    )


def _path(entry: Entry) -> str:
    return _text(b"/".join(entry.path[1:]) or b".")


def _text(name: bytes) -> str:
    return name.decode(errors="surrogateescape")


def _ranges(pieces: Iterable[Piece]) -> list[Range]:
    """Returns the (offset, length) ranges that the pieces cover, with adjacent ones merged."""
    ranges: list[Range] = []
    for offset, size, _ in pieces:
        start = ranges.pop()[0] if ranges and sum(ranges[-1]) == offset else offset
        ranges.append((start, offset + size - start))
    return ranges
