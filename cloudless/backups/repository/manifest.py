"""Encodes and decodes a snapshot's file list, format 1. Stored snapshots must stay readable in every release.

One line of JSON for each entry; a directory comes before its contents, and the first entry is the volume's root. Names,
link targets and attributes are bytes, written as Latin-1.

    d  depth            m  st_mode     t, a  mtime and atime, in ns    l  target of a symbolic link
    n  name             u, g  owner    x     extended attributes       h  index of the entry that it is a hard link to
    s  size of a file   c  its chunks: [offset, size, id, pack, offset in the pack, stored size]; the rest is holes

Another node wrote the list, so `decode` checks everything that a restore relies on.
"""

import json
import re
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from cloudless.archive.metadata import XATTR_PREFIXES
from cloudless.backups.repository.cipher import CHUNK_BYTES, STORED_BYTES_MAX
from cloudless.errors import Corrupt

ENTRIES_MAX: Final = 2_000_000
DEPTH_MAX: Final = 256
BYTES_MAX: Final = 2**30
PACK: Final = re.compile(r"[0-9]{19}-[0-9a-f]{16}")
DIGEST: Final = re.compile(r"[0-9a-f]{64}")
# Device 0:0 is the only one kept: overlayfs uses it to mark a deleted file.
_TYPES: Final = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK, stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR)
_OFFSET_MAX: Final = 2**63 - 1
_TIME_NS_MAX: Final = 2**62 * 10**9

Parents = tuple[bytes, ...]  # directory names, from the volume's file system down


class Piece(NamedTuple):
    """Describes a range of a file, and the keyed hash of its bytes."""

    offset: int
    size: int
    id: str


class Location(NamedTuple):
    pack: str
    offset: int
    size: int


@dataclass(slots=True)
class Entry:
    parents: Parents
    name: bytes
    mode: int
    uid: int = 0
    gid: int = 0
    mtime_ns: int = 0
    atime_ns: int = 0
    xattrs: Mapping[bytes, bytes] = field(default_factory=dict)
    size: int = 0
    pieces: Sequence[Piece] = ()
    target: bytes = b""
    link: int | None = None  # the index of an earlier entry with the same inode, which has the contents

    @property
    def path(self) -> Parents:
        return (*self.parents, self.name)


ROOT: Final = b"data"  # the directory of a volume's file system that containers see


def is_kept(xattr: bytes) -> bool:
    """Returns whether snapshots keep this extended attribute. Security labels belong to a node, not to the data."""
    return xattr.startswith(XATTR_PREFIXES)


def damaged(cause: str) -> Corrupt:
    return Corrupt(f"the snapshot is damaged: {cause}", reason="SnapshotCorrupt", remedy="use another snapshot")


def encode(entries: Iterable[Entry], locations: Mapping[str, Location]) -> Iterator[bytes]:
    """Yields one JSON line for each entry, with the locations of its chunks."""
    for entry in entries:
        line: dict[str, Any] = {"d": len(entry.parents), "n": _text(entry.name)}
        if entry.link is not None:
            line["h"] = entry.link
        else:
            line |= {"m": entry.mode, "u": entry.uid, "g": entry.gid, "t": entry.mtime_ns, "a": entry.atime_ns}
            optional = {
                "x": {_text(name): _text(value) for name, value in sorted(entry.xattrs.items())},
                "l": _text(entry.target),
                "s": entry.size,
                "c": encode_pieces(entry.pieces, locations),
            }
            line |= {key: value for key, value in optional.items() if value}
        yield json.dumps(line, separators=(",", ":")).encode() + b"\n"


def encode_pieces(pieces: Iterable[Piece], locations: Mapping[str, Location]) -> list[list[int | str]]:
    """Returns for each piece a flat list of its fields followed by its chunk's location."""
    return [[*piece, *locations[piece.id]] for piece in pieces]


def decode(lines: Iterable[bytes], locations: dict[str, Location]) -> list[Entry]:
    """Parses and validates a file list, and adds the location of each chunk to `locations`. Raises Corrupt."""
    entries: list[Entry] = []
    above: list[tuple[Parents, set[bytes]]] = [((), set())]  # the open directories, and the names in each
    for line in lines:
        try:
            fields = json.loads(line)
            depth = number(fields["d"], min(len(above) - 1, DEPTH_MAX), least=1 if entries else 0)
            del above[depth + 1 :]
            parents, names = above[depth]
            entry = _entry(fields, parents, entries, locations)
            if entry.name in names or len(entries) >= ENTRIES_MAX:
                raise ValueError
            if not entries and (entry.name != ROOT or not stat.S_ISDIR(entry.mode)):
                raise ValueError
        except ValueError, LookupError, TypeError, AttributeError, RecursionError:
            raise damaged(f"entry {len(entries)} of its file list is invalid") from None
        names.add(entry.name)
        entries.append(entry)
        if stat.S_ISDIR(entry.mode):
            above.append((entry.path, set()))
    if not entries:
        raise damaged("its file list is empty")
    return entries


def decode_pieces(fields: Any, size: int, locations: dict[str, Location]) -> list[Piece]:
    """Parses a file's pieces, which must be in order and within `size`, and adds them to `locations`. Raises
    ValueError, TypeError."""
    pieces, end = [], 0
    for offset, length, chunk_id, pack, pack_offset, stored in fields:
        end = number(offset, size, least=end) + number(length, CHUNK_BYTES, least=1)
        if end > size or not DIGEST.fullmatch(chunk_id) or not PACK.fullmatch(pack):
            raise ValueError
        pieces.append(Piece(offset, length, chunk_id))
        locations[chunk_id] = Location(pack, number(pack_offset, 2**32), number(stored, STORED_BYTES_MAX, least=1))
    return pieces


def number(value: object, most: int, *, least: int = 0) -> int:
    """Returns the value if it is an integer from `least` to `most`. Raises ValueError otherwise."""
    if type(value) is not int or not least <= value <= most:
        raise ValueError
    return value


def _entry(fields: Any, parents: Parents, earlier: Sequence[Entry], locations: dict[str, Location]) -> Entry:
    """Validates one decoded line of the file list, and returns its entry or raises an error."""
    name = _string(fields["n"], 255)
    if b"/" in name or name in (b".", b".."):
        raise ValueError
    if "h" in fields:
        first = earlier[number(fields["h"], len(earlier) - 1)]
        if stat.S_ISDIR(first.mode) or first.link is not None:
            raise ValueError
        return Entry(parents, name, first.mode, link=fields["h"])
    entry = Entry(
        parents, name, number(fields["m"], 0o177777), number(fields["u"], 2**32 - 2), number(fields["g"], 2**32 - 2)
    )
    entry.mtime_ns, entry.atime_ns = (number(fields[key], _TIME_NS_MAX, least=-_TIME_NS_MAX) for key in "ta")
    entry.xattrs = {_string(key, 255): value.encode("latin-1") for key, value in fields.get("x", {}).items()}
    if stat.S_IFMT(entry.mode) not in _TYPES or not all(map(is_kept, entry.xattrs)):
        raise ValueError
    if stat.S_ISLNK(entry.mode):
        entry.target = _string(fields["l"], 4095)
    elif stat.S_ISREG(entry.mode):
        entry.size = number(fields.get("s", 0), _OFFSET_MAX)
        entry.pieces = decode_pieces(fields.get("c", ()), entry.size, locations)
    return entry


def _string(value: str, bytes_max: int) -> bytes:
    """Returns the Latin-1 bytes of a text. Raises ValueError if it is empty, is too long, or has a NUL."""
    if not 0 < len(value) <= bytes_max or "\0" in value:
        raise ValueError
    return value.encode("latin-1")


def _text(value: bytes) -> str:
    return value.decode("latin-1")
