"""Reads and writes the backup format: the whole state and identity of a fabric in one checksummed file.

    offset      size  field (little-endian)
         0         8  magic
         8         4  format
        12         4  length of the header
        16            header: JSON, see `BackupInfo`
                      sections: the state; in format 2 the on-disk tables; then the identity files sorted by path
                   2      length of the name
                          name: `state`, `tables`, or a path in a coordinator's data directory (ca/root.pem)
                   8      length of the data
                          data
                  32      SHA-256 of the data
                   2  zero: no more sections
                  32  SHA-256 of everything before it

Format 1 is written if there are no tables. The section `tables` is a SQLite file (`coordinator.tables`).

The SHA-256 of the state section is the fabric's state hash (`cloudlessctl cluster status`), so a reader can identify
the state without decoding it. Files are read and written in chunks. Any deviation from the format raises `Corrupt`, and
no part of the file is used. A backup is enough to impersonate the fabric: it has mode 0600 and must be protected like a
private key.
"""

import dataclasses
import errno
import hashlib
import json
import os
import re
import shutil
import struct
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO, Final, Protocol

from cloudless.errors import Corrupt, DiskFull, FailedPrecondition, NotFound
from cloudless.host import portable
from cloudless.host.files import PRIVATE_DIRECTORY, PRIVATE_FILE, make_private_directory, sync_directory

MAGIC: Final = b"CLBACKUP"
FORMAT: Final = 2
STATE: Final = "state"
TABLES: Final = "tables"
REQUEST_FILE: Final = "restore.backup"  # in an otherwise empty data directory; the first start restores it
LOCK_FILE: Final = "lock"  # left behind by a start that stored nothing else
FORCE_FILE: Final = "restore.force"  # created by the operator: start even if old coordinators are running

HEADER_BYTES_MAX: Final = 64 * 2**10
SECTIONS_MAX: Final = 64
IDENTITY_FILE_BYTES_MAX: Final = 2**20
PIECE_BYTES: Final = 2**20

_START = struct.Struct("<8sII")
_NAME = struct.Struct("<H")
_LENGTH = struct.Struct("<Q")
_DIGEST_BYTES: Final = 32
_PART: Final = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
_PATH: Final = re.compile(rf"{_PART}(?:/{_PART}){{0,3}}")
_HASH: Final = re.compile(r"[0-9a-f]{64}")
_REMEDY: Final = "use another backup of the fabric; nothing was restored from this one"


@dataclass(frozen=True, slots=True)
class BackupInfo:
    """Holds a backup's header. `index` and `term` identify its newest log entry. `state_hash` is the state's SHA-256 in
    hex. `version` is that of the coordinator that wrote it, `schema` the log schema needed to restore it, and `engine`
    the engine that replicated the log."""

    trust_domain: str
    index: int
    term: int
    state_hash: str
    created_at_ms: int
    version: str
    schema: int
    engine: str


class Sink(Protocol):
    def write(self, data: bytes, /) -> Any: ...


def pieces(
    info: BackupInfo, state: bytes, identity: Mapping[str, bytes], tables: Path | None = None
) -> Iterator[bytes]:
    """Yields a backup file in pieces of at most `PIECE_BYTES`. `state` has `info.state_hash` (ValueError otherwise);
    `identity` maps paths below the data directory to contents; `tables` is a file that does not change meanwhile.
    Blocks while it reads and hashes."""
    whole = hashlib.sha256()

    def hashed(piece: bytes) -> bytes:
        """Adds the piece to the file's checksum, and returns it unchanged."""
        whole.update(piece)
        return piece

    header = encode_header(info)
    yield hashed(_START.pack(MAGIC, 1 if tables is None else FORMAT, len(header)) + header)
    for name, data in _sections(state, identity):
        digest = hashlib.sha256(data).digest()
        if name == STATE and digest.hex() != info.state_hash:
            raise ValueError("the state does not match its stated hash")
        yield hashed(_section_head(name, len(data)))
        view = memoryview(data)
        for start in range(0, len(data), PIECE_BYTES):
            yield hashed(bytes(view[start : start + PIECE_BYTES]))
        yield hashed(digest)
        if name == STATE and tables is not None:
            yield from map(hashed, _file_section(TABLES, tables))
    yield hashed(_NAME.pack(0))
    yield whole.digest()


def _file_section(name: str, path: Path) -> Iterator[bytes]:
    """Yields a file as one section: its head, its content in pieces, and its SHA-256 digest."""
    digest = hashlib.sha256()
    with path.open("rb") as file:
        yield _section_head(name, os.fstat(file.fileno()).st_size)
        while piece := file.read(PIECE_BYTES):
            digest.update(piece)
            yield piece
    yield digest.digest()


def size_bytes(info: BackupInfo, state: bytes, identity: Mapping[str, bytes], tables: Path | None = None) -> int:
    """Returns the exact size that the backup file with these contents would have."""
    sections = sum(len(_section_head(name, 0)) + len(data) + _DIGEST_BYTES for name, data in _sections(state, identity))
    if tables is not None:
        sections += len(_section_head(TABLES, 0)) + tables.stat().st_size + _DIGEST_BYTES
    return _START.size + len(encode_header(info)) + sections + _NAME.size + _DIGEST_BYTES


def encode_header(info: BackupInfo) -> bytes:
    """Returns the backup's info as compact JSON with sorted keys."""
    return json.dumps(dataclasses.asdict(info), sort_keys=True, separators=(",", ":")).encode()


def _sections(state: bytes, identity: Mapping[str, bytes]) -> Iterator[tuple[str, bytes]]:
    """Yields the name and content of the state and then of each identity file, validating those."""
    if len(identity) >= SECTIONS_MAX:
        raise ValueError(f"too many identity files for a backup: {len(identity)}")
    yield STATE, state
    for name in sorted(identity):
        if not _PATH.fullmatch(name) or name in (STATE, TABLES) or len(identity[name]) > IDENTITY_FILE_BYTES_MAX:
            raise ValueError(f"{name!r} is not an identity file")
        yield name, identity[name]


def _section_head(name: str, length: int) -> bytes:
    """Returns the bytes that start a section: its length-prefixed name, and the length of its data."""
    encoded = name.encode()
    return _NAME.pack(len(encoded)) + encoded + _LENGTH.pack(length)


class BackupWriter:
    """Writes a backup in pieces. The file appears under its name only once it is complete, verified and synced.

    with BackupWriter(path) as writer:
        for piece in arriving:
            writer.write(piece)
        info = writer.finish()
    """

    def __init__(self, path: Path) -> None:
        """Opens a temporary file beside `path`. Raises OSError if the directory is not writable."""
        self._path = path
        try:
            descriptor, name = tempfile.mkstemp(prefix=f".{path.name[:100]}.", dir=path.parent)
        except OSError as error:
            error.filename = str(path)  # report the user's path, not the temporary one
            raise
        self._temporary = Path(name)
        portable.set_mode(descriptor, PRIVATE_FILE)
        self._file: BinaryIO = os.fdopen(descriptor, "w+b")

    def __enter__(self) -> BackupWriter:
        return self

    def __exit__(self, *_: object) -> None:
        """Deletes the temporary file of an unfinished backup."""
        with suppress(OSError):  # closing fails again on a full disk
            self._file.close()
        self._temporary.unlink(missing_ok=True)

    def give_to_owner_of(self, folder: Path) -> None:
        """Gives the file the directory's owner. Does nothing unless run as root. Raises OSError."""
        if portable.POSIX and os.geteuid() == 0:
            owner = folder.stat()
            os.fchown(self._file.fileno(), owner.st_uid, owner.st_gid)

    def write(self, piece: bytes) -> None:
        """Appends a piece to the temporary file. Raises DiskFull, OSError."""
        try:
            self._file.write(piece)
        except OSError as error:
            raise _disk_full(self._path, error) from error

    def sync(self) -> None:
        """Flushes the written data to disk. Raises DiskFull, OSError."""
        try:
            self._file.flush()
            os.fsync(self._file.fileno())
        except OSError as error:
            raise _disk_full(self._path, error) from error

    def finish(self) -> BackupInfo:
        """Reads the file back to verify it, then renames it into place, replacing any existing file. Raises Corrupt,
        DiskFull, OSError."""
        self.sync()
        info = read_backup(self._file, source=str(self._path))
        self._file.close()
        os.replace(self._temporary, self._path)
        sync_directory(self._path.parent)
        return info


def read_backup(
    file: BinaryIO, open_section: Callable[[str, int], Sink] | None = None, *, source: str = "the backup"
) -> BackupInfo:
    """Reads and verifies a whole backup from a seekable file. `open_section(name, length)` returns the sink for each
    section; without it, the data is discarded. The sinks' data is valid only once this function returns.

    Raises Corrupt, with the position, for any deviation from the format; the errors of the sinks; OSError.
    """
    reader = _Reader(file, source)
    magic, version, length = _START.unpack(reader.take(_START.size, "its start"))
    if magic != MAGIC:
        raise reader.corrupt("it is not a Cloudless backup")
    if not 1 <= version <= FORMAT:
        raise reader.corrupt(f"it has format {version}, this version reads up to format {FORMAT}")
    if length > HEADER_BYTES_MAX:
        raise reader.corrupt(f"a header of {length} bytes is too long")
    info = _decode_header(reader.take(length, "the header"), reader)
    names: list[str] = []
    leading = (STATE,) if version == 1 else (STATE, TABLES)
    sections_max = SECTIONS_MAX + len(leading) - 1
    for number in range(sections_max + 1):
        (name_length,) = _NAME.unpack(reader.take(_NAME.size, "a section header"))
        if name_length == 0:
            break
        if number == sections_max:
            raise reader.corrupt("it has too many sections")
        name = reader.take(name_length, "the name of a section").decode("utf-8", "replace")
        _check_name(name, names, leading, reader)
        names.append(name)
        digest = _read_section(name, reader, open_section)
        if name == STATE and digest.hex() != info.state_hash:
            raise reader.corrupt("its state does not match the hash in its header")
    else:
        raise reader.corrupt("its end marker is missing")
    if len(names) < len(leading):
        raise reader.corrupt(f"it contains no {leading[len(names)]}")
    whole = reader.digest()
    if reader.take(_DIGEST_BYTES, "the final checksum") != whole:
        raise reader.corrupt("its final checksum does not match")
    if reader.left:
        raise reader.corrupt(f"{reader.left} bytes follow its end")
    return info


def verify(path: Path) -> BackupInfo:
    """Reads and verifies a whole backup. Raises Corrupt, NotFound, OSError."""
    with _opened(path) as file:
        return read_backup(file, source=str(path))


def extract(path: Path, directory: Path) -> BackupInfo:
    """Writes each section to a file of its name below `directory`, which is made (mode 0700) and must be empty; durable
    on return. Raises Corrupt, and then `directory` is gone; NotFound, DiskFull, OSError."""
    make_private_directory(directory)
    if any(directory.iterdir()):
        raise FailedPrecondition(f"{directory} is not empty", reason="DirectoryNotEmpty")
    writing: list[BinaryIO] = []

    def open_section(name: str, length: int) -> Sink:
        """Syncs and closes the previous section's file, and creates a private file for the next."""
        _close_durably(writing)
        target = directory / name
        for folder in reversed([parent for parent in target.parents if directory in parent.parents]):
            folder.mkdir(mode=PRIVATE_DIRECTORY, exist_ok=True)
        descriptor = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE_FILE)
        writing.append(os.fdopen(descriptor, "wb"))
        return writing[-1]

    try:
        with _opened(path) as file:
            info = read_backup(file, open_section, source=str(path))
        _close_durably(writing)
        for folder in (directory, *(entry for entry in directory.rglob("*") if entry.is_dir())):
            sync_directory(folder)
        sync_directory(directory.parent)
    except BaseException as error:
        for left in writing:
            with suppress(OSError):
                left.close()
        shutil.rmtree(directory, ignore_errors=True)
        if isinstance(error, OSError):
            raise _disk_full(directory, error) from error
        raise
    return info


def place(path: Path, data_dir: Path, *, beside: str = "") -> BackupInfo:
    """Stages the backup in `data_dir`, which must be empty or absent, for its coordinator's first start. The file gets
    the directory's owner, which is the service's user. Raises Corrupt, NotFound, FailedPrecondition (DataDirNotEmpty),
    DiskFull, OSError. `beside` names a file that may be there already.
    """
    info = verify(path)
    make_private_directory(data_dir.resolve())  # systemd makes it a symlink, whose target may have been removed
    for left_over in data_dir.glob(f".{REQUEST_FILE}.*"):  # from an interrupted copy
        left_over.unlink()
    refuse_used(data_dir, except_for=frozenset({LOCK_FILE, FORCE_FILE, beside}))
    data_dir.chmod(PRIVATE_DIRECTORY)
    with _opened(path) as file, BackupWriter(data_dir / REQUEST_FILE) as writer:
        writer.give_to_owner_of(data_dir)
        while piece := file.read(PIECE_BYTES):
            writer.write(piece)
        writer.finish()
    return info


def refuse_used(data_dir: Path, *, except_for: frozenset[str] = frozenset()) -> None:
    """Raises FailedPrecondition (DataDirNotEmpty) if the directory holds anything but these names."""
    found = sorted(entry.name for entry in data_dir.iterdir() if entry.name not in except_for)
    if found:
        shown = ", ".join(found[:5]) + (", ..." if len(found) > 5 else "")
        raise FailedPrecondition(
            f"the data directory {data_dir} is in use: it contains {shown}",
            reason="DataDirNotEmpty",
            remedy="restore into an empty directory; move the existing coordinator's files away first",
        )


def decode_header(data: bytes) -> BackupInfo:
    """Parses a backup's header. Raises ValueError for anything that `encode_header` did not make."""
    fields: Any = json.loads(data)
    if not isinstance(fields, dict):
        raise ValueError("it is not a JSON object")
    wanted = {field.name: int if field.type is int else str for field in dataclasses.fields(BackupInfo)}
    if set(fields) != set(wanted) or any(type(fields[name]) is not wanted[name] for name in wanted):
        raise ValueError("it has missing or unknown fields")
    info = BackupInfo(**fields)
    numbers = (info.index, info.term, info.created_at_ms, info.schema)
    if not all(0 <= number < 2**62 for number in numbers) or not _HASH.fullmatch(info.state_hash):
        raise ValueError("a value is out of range")
    if encode_header(info) != data:
        raise ValueError("it is not in canonical form")
    return info


class _Reader:
    """Reads a file sequentially, tracking the bytes left and the hash of those read."""

    def __init__(self, file: BinaryIO, source: str) -> None:
        self._file = file
        self._source = source
        self._whole = hashlib.sha256()
        self.left = file.seek(0, os.SEEK_END)
        self._offset = file.seek(0)

    def take(self, length: int, what: str) -> bytes:
        """Reads exactly `length` bytes into the running checksum and returns them, or raises Corrupt."""
        if length > self.left:
            raise self.corrupt(f"it is truncated in {what}: {self.left} of {length} bytes are present")
        data = self._file.read(length)
        if len(data) != length:
            raise self.corrupt(f"it shrank while {what} was read")
        self._whole.update(data)
        self._offset += length
        self.left -= length
        return data

    def digest(self) -> bytes:
        return self._whole.digest()

    def corrupt(self, cause: str) -> Corrupt:
        """Returns a Corrupt error that names the backup, the current offset and the cause."""
        where = f"{self._source} cannot be used (byte {self._offset})"
        return Corrupt(f"{where}: {cause}", reason="BackupDamaged", remedy=_REMEDY)


def _decode_header(data: bytes, reader: _Reader) -> BackupInfo:
    try:
        return decode_header(data)
    except (ValueError, RecursionError) as error:
        raise reader.corrupt(f"its header cannot be read: {error}") from None


def _check_name(name: str, before: list[str], leading: tuple[str, ...], reader: _Reader) -> None:
    """Raises Corrupt if a section's name is invalid, out of order or in conflict with an earlier one."""
    if len(before) < len(leading):
        if name != leading[len(before)]:
            raise reader.corrupt(f"its {'second' if before else 'first'} section is not the {leading[len(before)]}")
        return
    if not _PATH.fullmatch(name) or name == TABLES:
        raise reader.corrupt(f"{name[:80]!r} is not an identity file")
    if len(before) > len(leading) and name <= before[-1]:
        raise reader.corrupt("its sections are not in order")
    taken = [other for other in before if other == name or name.startswith(f"{other}/")]
    if taken:
        raise reader.corrupt(f"{name!r} conflicts with {taken[0]!r}")


def _read_section(name: str, reader: _Reader, open_section: Callable[[str, int], Sink] | None) -> bytes:
    """Copies one section to its sink, verifies its checksum, and returns that."""
    what = f"the section {name}"
    (length,) = _LENGTH.unpack(reader.take(_LENGTH.size, f"the header of {what}"))
    if length > reader.left:
        raise reader.corrupt(f"{what} declares {length} bytes, but only {reader.left} remain")
    if name not in (STATE, TABLES) and length > IDENTITY_FILE_BYTES_MAX:
        raise reader.corrupt(f"{what} is too long: {length} bytes")
    sink = open_section(name, length) if open_section is not None else None
    hashed = hashlib.sha256()
    while length:
        piece = reader.take(min(length, PIECE_BYTES), what)
        length -= len(piece)
        hashed.update(piece)
        if sink is not None:
            sink.write(piece)
    digest = hashed.digest()
    if reader.take(_DIGEST_BYTES, f"the checksum of {what}") != digest:
        raise reader.corrupt(f"{what} fails its checksum")
    return digest


def _opened(path: Path) -> BinaryIO:
    """Opens the backup for reading, and raises NotFound if it does not exist."""
    try:
        return path.open("rb")
    except FileNotFoundError:
        raise NotFound(f"the backup {path} does not exist", reason="BackupMissing") from None


def _close_durably(writing: list[BinaryIO]) -> None:
    """Flushes, syncs and closes each file, and empties the list."""
    while writing:
        file = writing.pop()
        with file:
            file.flush()
            os.fsync(file.fileno())


def _disk_full(path: Path, error: OSError) -> OSError | DiskFull:
    """Converts an out-of-space error to DiskFull, and returns any other error unchanged."""
    if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return error
    return DiskFull(f"{path} cannot be written: {error.strerror}", remedy="free space, or write it elsewhere")
