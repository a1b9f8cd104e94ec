"""Reads and writes tar as a stream (POSIX.1-2001 ustar and pax, with GNU tar's sparse files and extended attributes;
GNU long names when reading).

Input is untrusted: every number is checked, every buffer is bounded regardless of the headers, and every step makes
progress. Names are strings with surrogate escapes, so any file name round-trips.
"""

from __future__ import annotations

import dataclasses
import enum
import re
import stat
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from cloudless.archive.sparse import RANGES_MAX, Sparse

BLOCK: Final = 512
END: Final = bytes(2 * BLOCK)
NAME_BYTES_MAX: Final = 4096
_META_BYTES_MAX: Final = 256 * 1024  # a pax header or a long name
_NAME: Final = 100  # bytes that ustar has for a name
_OCTAL_MAX: Final = 8**11 - 1
_OCTAL_ID_MAX: Final = 8**7 - 1
_ID_MAX: Final = 2**32 - 2
_SIZE_MAX: Final = 1 << 62
_LONG_NAME, _LONG_LINK, _PAX, _PAX_GLOBAL, _SPARSE = b"L", b"K", b"x", b"g", b"S"
_SPECIAL: Final = {b"3": stat.S_IFCHR, b"6": stat.S_IFIFO}
_KEYS: Final = ("path", "linkpath", "size", "mtime", "atime", "uid", "gid")
_XATTR: Final = "SCHILY.xattr."
_GNU_SPARSE: Final = "GNU.sparse."
_TIME: Final = re.compile(r"(-?)([0-9]{1,18})(?:\.([0-9]{0,9})[0-9]*)?")


class BadArchive(ValueError):
    """The archive is malformed or malicious. The message gives the reason."""


class Kind(enum.Enum):
    FILE = b"0"
    HARDLINK = b"1"
    SYMLINK = b"2"
    DIRECTORY = b"5"
    OTHER = b""  # devices, pipes and unknown types


_KINDS: Final = {b"0": Kind.FILE, b"\0": Kind.FILE, b"7": Kind.FILE, b"1": Kind.HARDLINK, b"2": Kind.SYMLINK,
                 b"5": Kind.DIRECTORY}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Entry:
    """Describes an archive member. `size` is the length of the content that follows, 0 for all but files. `mode` has
    only the permission bits. `target` is a link's target. `special` is the type of a pipe, a socket, or the character
    device 0:0 with which overlayfs marks a deleted file; else 0. `mtime_ns` and `atime_ns` are None where the archive
    has only `mtime_s`."""

    path: str
    kind: Kind
    mode: int = 0o644
    size: int = 0
    mtime_s: int = 0
    target: str = ""
    uid: int = dataclasses.field(default=0, compare=False)
    gid: int = dataclasses.field(default=0, compare=False)
    special: int = dataclasses.field(default=0, compare=False)
    mtime_ns: int | None = dataclasses.field(default=None, compare=False)
    atime_ns: int | None = dataclasses.field(default=None, compare=False)
    xattrs: tuple[tuple[bytes, bytes], ...] = ()
    sparse: Sparse | None = None


class Done(enum.Enum):
    """Marks the end of the current file's content."""

    DONE = "done"


DONE: Final = Done.DONE


def parts(path: str) -> tuple[str, ...]:
    """Returns the components of an archive's name, without empty ones and dots. Raises BadArchive for `..`."""
    found = tuple(part for part in path.split("/") if part not in ("", "."))
    if ".." in found:
        raise BadArchive(f"the name {path!r} points outside the archive")
    return found


def last_name(path: str) -> str:
    """Returns the top-level name in the archive of the file or directory at `path`. It is empty if the path does not
    end in a name (`/`, `a/.`, `..`); its contents are copied instead."""
    name = path.rstrip("/").rpartition("/")[2]
    return "" if name in (".", "..") else name


def header(entry: Entry) -> bytes:
    """Returns the header blocks before an entry's content. Raises BadArchive if tar cannot represent the entry."""
    name, target = _bytes(entry.path), _bytes(entry.target)
    if entry.kind is Kind.DIRECTORY and not name.endswith(b"/"):
        name += b"/"
    if not 0 < len(name) <= NAME_BYTES_MAX or len(target) > NAME_BYTES_MAX or b"\0" in name + target:
        raise BadArchive(f"the name {entry.path[:80]!r} is too long")
    records, holes = _metadata_records(entry), b""
    if entry.sparse is not None:
        records += _record(b"GNU.sparse.major", b"1") + _record(b"GNU.sparse.minor", b"0")
        records += _record(b"GNU.sparse.name", name) + _record(b"GNU.sparse.realsize", b"%d" % entry.sparse.size)
        # A reader without sparse support must not extract the map and ranges under the file's real name.
        name = (b"GNUSparseFile.0/" + name.rpartition(b"/")[2])[:_NAME]
        holes = entry.sparse.encoded()
        holes += padding(len(holes))
    elif entry.size > _OCTAL_MAX:
        records += _record(b"size", str(entry.size).encode())
    if len(name) > _NAME:
        records += _record(b"path", name)
    if len(target) > _NAME:
        records += _record(b"linkpath", target)
    if len(records) > _META_BYTES_MAX:
        raise BadArchive("its extended attributes are too large")
    kind, mode = entry.kind.value, entry.mode & 0o7777
    if entry.special:
        # Tar has no type for a socket. Other readers make a pipe of it, and ignore the type in the mode.
        kind = b"3" if entry.special == stat.S_IFCHR else b"6"
        mode |= stat.S_IFSOCK if entry.special == stat.S_IFSOCK else 0
    size, owner = len(holes) + entry.size, (entry.uid, entry.gid)
    block = _block(name, target, kind, mode=mode, size=size, mtime_s=entry.mtime_s, owner=owner)
    if not records:
        return block
    extra = _block(b"pax", b"", _PAX, mode=0o644, size=len(records), mtime_s=0)
    return extra + records + padding(len(records)) + block + holes


def _metadata_records(entry: Entry) -> bytes:
    """Returns the pax records for the entry's large ids, precise times and extended attributes."""
    records = b""
    for key, number in ((b"uid", entry.uid), (b"gid", entry.gid)):
        if number > _OCTAL_ID_MAX:
            records += _record(key, str(number).encode())
    for key, time_ns in ((b"mtime", entry.mtime_ns), (b"atime", entry.atime_ns)):
        if time_ns is not None:
            records += _record(key, b"%s%d.%09d" % (b"-" if time_ns < 0 else b"", *divmod(abs(time_ns), 10**9)))
    for name, value in entry.xattrs:
        records += _record(_XATTR.encode() + name.replace(b"%", b"%25").replace(b"=", b"%3D"), value)
    return records


def padding(size: int) -> bytes:
    """Returns the zeros that pad content of this size to a whole block."""
    return bytes(-size % BLOCK)


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _record(key: bytes, value: bytes) -> bytes:
    """Encodes one pax record."""
    rest = b" " + key + b"=" + value + b"\n"
    length = len(rest)
    while len(str(length)) + len(rest) != length:
        length = len(str(length)) + len(rest)
    return str(length).encode() + rest


def _octal(value: int, width: int) -> bytes:
    return b"%0*o\0" % (width - 1, value)


def _block(
    name: bytes, target: bytes, kind: bytes, *, mode: int, size: int, mtime_s: int, owner: tuple[int, int] = (0, 0)
) -> bytes:
    """Encodes one ustar header block, with its checksum."""
    fields = (
        name[:_NAME].ljust(_NAME, b"\0"),
        _octal(mode, 8),
        *(_octal(number if number <= _OCTAL_ID_MAX else 0, 8) for number in owner),
        _octal(size, 12) if size <= _OCTAL_MAX else b"\x80" + size.to_bytes(11, "big"),
        _octal(min(max(mtime_s, 0), _OCTAL_MAX), 12),
        b" " * 8,
        kind,
        target[:_NAME].ljust(_NAME, b"\0"),
        b"ustar\x0000",
    )
    block = b"".join(fields).ljust(BLOCK, b"\0")
    return block[:148] + b"%06o\0 " % sum(block) + block[156:]


class Decoder:
    """Decodes tar incrementally. Accepts the stream in chunks of any size, and yields entries, chunks of file content,
    and DONE after each file. Buffers at most one block or one bounded header."""

    def __init__(self, *, sparse: bool = False) -> None:
        """`sparse`: the caller supports `Entry.sparse`. Otherwise a sparse file is an error."""
        self._takes_sparse = sparse
        self._map: _Map | None = None  # the sparse map being read; its entry is yielded once it is complete
        self.ended = False  # the end marker was seen; later data is ignored
        self._buffer = bytearray()
        self._wanted = BLOCK
        self._meta = b""  # the kind of header whose content is being collected
        self._meta_size = 0
        self._content = 0  # remaining bytes of the current file
        self._in_file = False
        self._skip = 0
        self._zeros = 0
        self._next: dict[str, str] = {}  # fields for the next entry from extended headers

    def feed(self, data: bytes) -> Iterator[Entry | bytes | Done]:
        """Yields the entries, content and DONE marks in `data`. Raises BadArchive, after which the decoder is
        unusable."""
        view = memoryview(data)
        while len(view) and not self.ended:
            if self._content:
                piece = view[: self._content]
                self._content -= len(piece)
                view = view[len(piece) :]
                if self._in_file:
                    yield bytes(piece)
                    if not self._content:
                        self._in_file = False
                        yield DONE
            elif self._skip:
                passed = min(self._skip, len(view))
                self._skip -= passed
                view = view[passed:]
            else:
                piece = view[: self._wanted - len(self._buffer)]
                self._buffer += piece
                view = view[len(piece) :]
                if len(self._buffer) == self._wanted:
                    collected = bytes(self._buffer)
                    self._buffer.clear()
                    self._wanted = BLOCK
                    entry = self._take(collected)
                    if entry is not None:
                        yield entry
                        if self._in_file and not entry.size:
                            self._in_file = False
                            yield DONE

    def _take(self, collected: bytes) -> Entry | None:
        """Decodes a collected header, extended header or map block, and returns any completed entry."""
        if self._map is not None:
            self._map.add(collected)
            return self._mapped(self._map)
        if self._meta:
            kind, self._meta = self._meta, b""
            self._remember(kind, collected[: self._meta_size])
            return None
        if not any(collected):
            self._zeros += 1
            self.ended = self._zeros == 2
            return None
        if self._zeros:
            raise BadArchive("unexpected data after the end of the archive")
        return self._header(collected)

    def _header(self, block: bytes) -> Entry | None:
        """Verifies and parses a header block, and returns its entry, or None if more blocks are needed."""
        if sum(block[:148]) + 8 * 32 + sum(block[156:]) != _number(block[148:156], "checksum"):
            raise BadArchive("bad header checksum: the data is not a tar archive, or is damaged")
        kind, size = block[156:157], _number(block[124:136], "size")
        if kind in (_LONG_NAME, _LONG_LINK, _PAX, _PAX_GLOBAL):
            if not 0 < size <= _META_BYTES_MAX:
                raise BadArchive(f"an extended header has an invalid size: {size} bytes")
            self._meta, self._meta_size = kind, size
            self._wanted = size + len(padding(size))
            return None
        pax, self._next = self._next, {}
        entry = self._entry(block, kind, size, pax)
        if kind != _SPARSE and not any(key.startswith(_GNU_SPARSE) for key in pax):
            return self._start_content(entry)
        if not self._takes_sparse or entry.kind is not Kind.FILE:
            raise BadArchive("sparse files are not supported")
        return self._mapped(_Map(entry, block, pax))

    def _mapped(self, found: _Map) -> Entry | None:
        """Starts a sparse file's content and returns its entry once its map is complete, else None."""
        self._map = None if found.is_complete else found
        return self._start_content(found.entry()) if found.is_complete else None

    def _start_content(self, entry: Entry) -> Entry:
        """Prepares to read the entry's content, and returns the entry, with size 0 unless it is a file."""
        self._content, self._skip = entry.size, len(padding(entry.size))
        self._in_file = entry.kind is Kind.FILE
        return entry if self._in_file else replace(entry, size=0)

    def _entry(self, block: bytes, kind: bytes, size: int, pax: dict[str, str]) -> Entry:
        if "size" in pax:
            size = _decimal(pax["size"])
        before_1970 = pax.get("mtime", "").startswith("-")
        mtime_s = _number(block[136:148], "time")
        if "mtime" in pax:
            mtime_s = 0 if before_1970 else _decimal(pax["mtime"].partition(".")[0])
        if size > _SIZE_MAX:
            raise BadArchive(f"a file is too large: {size} bytes")
        path = pax.get("GNU.sparse.name") or pax.get("path") or _ustar_name(block)
        target = pax.get("linkpath") or _text(block[157:257])
        if not path or len(_bytes(path)) > NAME_BYTES_MAX or len(_bytes(target)) > NAME_BYTES_MAX:
            raise BadArchive("a name is empty or too long")
        if "\0" in path + target:
            raise BadArchive("a name contains a NUL byte")
        mode = _number(block[100:108], "mode")
        entry = Entry(
            path,
            Kind.FILE if kind == _SPARSE else _KINDS.get(kind, Kind.OTHER),
            mode=mode & 0o7777,
            size=size,
            mtime_s=min(mtime_s, _OCTAL_MAX),
            target=target,
            uid=_id(pax.get("uid"), block[108:116]),
            gid=_id(pax.get("gid"), block[116:124]),
            special=_special(kind, mode, block),
            mtime_ns=_time_ns(pax.get("mtime", "")),
            atime_ns=_time_ns(pax.get("atime", "")),
            xattrs=tuple((_xattr_name(key), _bytes(value)) for key, value in pax.items() if key.startswith(_XATTR)),
        )
        return replace(entry, kind=Kind.DIRECTORY) if entry.kind is Kind.FILE and path.endswith("/") else entry

    def _remember(self, kind: bytes, content: bytes) -> None:
        """Stores the fields of an extended header for the next entry."""
        if kind == _LONG_NAME:
            self._next["path"] = _text(content)
        elif kind == _LONG_LINK:
            self._next["linkpath"] = _text(content)
        elif kind == _PAX:
            numbers = []
            for key, value in _records(content):
                if key in ("GNU.sparse.offset", "GNU.sparse.numbytes"):  # format 0.0 repeats them
                    numbers.append(value)
                elif key in _KEYS or key.startswith((_XATTR, _GNU_SPARSE)):
                    self._next[key] = value
            if numbers:
                self._next["GNU.sparse.map"] = ",".join(numbers)
            if sum(len(key) + len(value) for key, value in self._next.items()) > 2 * _META_BYTES_MAX:
                raise BadArchive("the extended headers of a file are too large")


class _Map:
    """Collects the map of a sparse file. It is in the pax header (formats 0.0 and 0.1), in the first blocks of the
    content (1.0), or in the header and the blocks after it (old GNU)."""

    def __init__(self, entry: Entry, block: bytes, pax: dict[str, str]) -> None:
        """Reads a sparse file's real size and the start of its range map, from a GNU or pax header."""
        self.is_complete = False
        self._entry, self._stored_bytes = entry, entry.size
        self._numbers: list[int] = []  # offset, length, offset, ...
        self._count: int | None = None
        self._digits = b""
        self._is_old = block[156:157] == _SPARSE
        if self._is_old:
            self._size = _number(block[483:495], "size")
            self._add_old(block[386:483])
            return
        self._size = _decimal(pax.get("GNU.sparse.realsize") or pax.get("GNU.sparse.size", ""))
        if "GNU.sparse.map" in pax:
            self._numbers, self.is_complete = [_decimal(digits) for digits in pax["GNU.sparse.map"].split(",")], True
        elif pax.get("GNU.sparse.major") != "1":
            raise BadArchive("a sparse file has an unknown format")

    def add(self, block: bytes) -> None:
        """Parses one more block of the sparse map, and raises BadArchive if it has too many ranges."""
        if self._is_old:
            self._add_old(block[:505])
        else:
            self._add_lines(block)
        if len(self._numbers) > 2 * RANGES_MAX:
            raise BadArchive(f"a sparse file has more than {RANGES_MAX} ranges")

    def entry(self) -> Entry:
        """Returns the entry with its completed sparse map, and raises BadArchive if that is inconsistent."""
        sparse = Sparse(self._size, tuple(zip(self._numbers[::2], self._numbers[1::2], strict=False)))
        if self._size > _SIZE_MAX or not sparse.is_ordered() or sparse.stored_bytes != self._stored_bytes:
            raise BadArchive("the map of a sparse file is damaged")
        return replace(self._entry, size=self._stored_bytes, sparse=sparse)

    def _add_old(self, fields: bytes) -> None:
        """Adds an old GNU map block: numbers of 12 bytes, then a byte that says whether another block follows."""
        numbers = (fields[at : at + 12] for at in range(0, len(fields) - 1, 12))
        self._numbers += [_number(digits, "sparse") for digits in numbers if any(digits)]
        self.is_complete = not fields[-1]

    def _add_lines(self, block: bytes) -> None:
        """Parses a block of a sparse map in the decimal-line format, and notes when the map is complete."""
        self._stored_bytes -= BLOCK
        *lines, self._digits = (self._digits + block).split(b"\n")
        for line in lines:
            if self._count is None:
                self._count = _decimal(line.decode("latin-1"))
            else:
                self._numbers.append(_decimal(line.decode("latin-1")))
            if len(self._numbers) == 2 * self._count:
                self.is_complete = True
                return
        if self._stored_bytes <= 0 or len(self._digits) > 20:
            raise BadArchive("the map of a sparse file is damaged")


def _special(kind: bytes, mode: int, block: bytes) -> int:
    """Returns the file type of a pipe, a socket or the character device 0:0, else 0."""
    found = _SPECIAL.get(kind, 0)
    if found == stat.S_IFCHR and block[329:345].strip(b"0 \0"):  # the numbers of a real device
        return 0
    return stat.S_IFSOCK if found == stat.S_IFIFO and mode & 0o170000 == stat.S_IFSOCK else found


def _time_ns(text: str) -> int | None:
    """Parses a pax time in decimal seconds to nanoseconds, or returns None if it is malformed."""
    if (match := _TIME.fullmatch(text)) is None:
        return None
    time_ns = int(match[2]) * 10**9 + int((match[3] or "").ljust(9, "0"))
    return -time_ns if match[1] else time_ns


def _xattr_name(key: str) -> bytes:
    if "\0" in key:
        raise BadArchive("a name contains a NUL byte")
    return _bytes(key.removeprefix(_XATTR)).replace(b"%3D", b"=").replace(b"%25", b"%")


def _records(content: bytes) -> Iterator[tuple[str, str]]:
    """Yields the keys and values of a pax header. Raises BadArchive."""
    at = 0
    while at < len(content):
        space = content.find(b" ", at, at + 8)
        if space < 0 or not content[at:space].isdigit():
            raise BadArchive("a pax header is damaged")
        end = at + int(content[at:space])
        if end <= space or end > len(content) or content[end - 1 : end] != b"\n":
            raise BadArchive("a pax header is damaged")
        key, equals, value = content[space + 1 : end - 1].partition(b"=")
        if not equals:
            raise BadArchive("a pax header is damaged")
        yield key.decode("utf-8", "surrogateescape"), value.decode("utf-8", "surrogateescape")
        at = end


def _text(field: bytes) -> str:
    return field.partition(b"\0")[0].decode("utf-8", "surrogateescape")


def _ustar_name(block: bytes) -> str:
    prefix = _text(block[345:500]) if block[257:263] == b"ustar\0" else ""
    return f"{prefix}/{_text(block[:100])}" if prefix else _text(block[:100])


def _decimal(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise BadArchive("a pax header is damaged")
    return int(text)


def _id(extended: str | None, digits: bytes) -> int:
    """Parses a uid or gid. An invalid one gives 0: most readers ignore owners, so it should not fail the archive."""
    try:
        number = _number(digits, "owner") if extended is None else _decimal(extended)
    except BadArchive:
        return 0
    return number if number <= _ID_MAX else 0


def _number(field: bytes, what: str) -> int:
    """Parses a numeric header field: octal digits, or GNU's base 256."""
    if field[:1] == b"\x80":
        return int.from_bytes(field[1:], "big")
    text = field.replace(b"\0", b" ").strip()
    if not text:
        return 0
    try:
        value = int(text, 8)
    except ValueError:
        value = -1
    if value < 0 or b"_" in text:
        raise BadArchive(f"the {what} field of a header is not a number")
    return value
