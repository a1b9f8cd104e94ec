"""Streams the files of a volume's snapshot as a tar archive."""

from __future__ import annotations

import dataclasses
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cloudless.archive import tarstream
from cloudless.archive.sparse import Range, Sparse, coalesced
from cloudless.archive.tarstream import Kind
from cloudless.backups.repository.manifest import Entry, Location, Piece
from cloudless.backups.repository.repository import Repository

_ZEROS_BYTES: Final = 2**20
_KINDS: Final = {stat.S_IFREG: Kind.FILE, stat.S_IFDIR: Kind.DIRECTORY, stat.S_IFLNK: Kind.SYMLINK}


def tar_stream(repository: Repository, entries: Sequence[Entry], locations: Mapping[str, Location]) -> Iterator[bytes]:
    """Names are relative to the volume's top, which is `./`. Raises Corrupt, BadArchive."""
    contents = repository.contents((piece for entry in entries for piece in entry.pieces), locations)
    for entry in entries:
        header = _header(entry, entries)
        if header.kind is not Kind.FILE:
            yield tarstream.header(header)
            continue
        ranges = coalesced(_ranges(entry.pieces))
        stored_bytes = sum(length for _, length in ranges)
        sparse = Sparse(entry.size, ranges) if stored_bytes < entry.size else None
        yield tarstream.header(dataclasses.replace(header, size=stored_bytes, sparse=sparse))
        starts, end = {offset for offset, _ in ranges}, 0
        for piece in entry.pieces:
            if piece.offset not in starts:  # `coalesced` may have turned the hole before it into data
                yield from (
                    bytes(min(_ZEROS_BYTES, piece.offset - at)) for at in range(end, piece.offset, _ZEROS_BYTES)
                )
            yield next(contents)
            end = piece.offset + piece.size
        yield tarstream.padding(stored_bytes)
    yield tarstream.END


def _header(entry: Entry, entries: Sequence[Entry]) -> tarstream.Entry:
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
    ranges: list[Range] = []
    for offset, size, _ in pieces:
        start = ranges.pop()[0] if ranges and sum(ranges[-1]) == offset else offset
        ranges.append((start, offset + size - start))
    return ranges
