"""Reads one segment file, and classifies damage as a torn tail or as corruption.

A crash can leave the end of the newest segment partly written. Those entries were never acknowledged, so they are
truncated. Any other record that fails its checksum had reached the disk and may have been acknowledged. Truncating
there would silently lose it and all later entries, so the log refuses to open. The rules:

- A bad record in an older segment is corruption, because a segment is synced before the next one is created.
- A bad record in the newest segment is corruption if a later valid record shows that its offset had been synced
  (`record.synced`).
- Otherwise it belongs to the last group written, and is truncated with a warning.

Zeros up to the end of the newest segment are not damage: `Log` extends the active file beyond its contents. An older
segment ends at its last record.

The trade-off: bit flips in the very last group look like a torn write, because no later record shows that it was
synced. That group is then lost, even if it was acknowledged. With a single coordinator, this is the price of restarting
automatically after a power failure.
"""

import zlib
from array import array
from dataclasses import dataclass, field
from pathlib import Path

from cloudless.coordinator.wal import record
from cloudless.coordinator.wal.files import Filesystem
from cloudless.coordinator.wal.record import INTERNAL, BadRecord, Kind, LogEntry, Record, SegmentHead
from cloudless.errors import Corrupt

SUFFIX = ".wal"
TEMPORARY = ".tmp"

REMEDY = (
    "nothing was changed. If other coordinators are running, they have every write: remove this one with `cloudlessctl "
    "cluster remove`, and add it again under a new id with an empty data directory. Only if no other is left, restore "
    "the data directory from a backup; `python -m cloudless.coordinator.wal.inspect DIR` shows what can still be read"
)


@dataclass(frozen=True, slots=True)
class TornTail:
    """Describes the part at the end of a segment that never became durable; `length` excludes trailing zeros."""

    offset: int
    length: int
    why: str


@dataclass(frozen=True, slots=True)
class Entries:
    """Consecutive entries of one term from `first_index` on, with the start and end offset of each record. `internal`:
    the engine's own entries among them (`record.INTERNAL`)."""

    first_index: int
    term: int
    starts: array[int] = field(default_factory=lambda: array("I"))
    ends: array[int] = field(default_factory=lambda: array("I"))
    internal: list[LogEntry] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Segment:
    """Describes a parsed segment. `parts` is its content after the head, in order, where a Record is anything but an
    entry. `end` is the offset after the last valid record."""

    path: Path
    head: SegmentHead
    parts: tuple[Entries | Record, ...]
    end: int
    torn: TornTail | None


def file_name(sequence: int) -> str:
    return f"{sequence:016d}{SUFFIX}"


def sequences(filesystem: Filesystem, directory: Path) -> tuple[int, ...]:
    """Returns the numbers of the segment files, ascending."""
    found = (
        int(name.removesuffix(SUFFIX))
        for name in filesystem.list_names(directory)
        if name.endswith(SUFFIX) and name.removesuffix(SUFFIX).isdigit()
    )
    return tuple(sorted(found))


def corrupt(path: Path, bad: BadRecord) -> Corrupt:
    return Corrupt(f"the log is damaged: {path} at offset {bad.offset}: {bad.why}", remedy=REMEDY)


def read_head(filesystem: Filesystem, path: Path) -> SegmentHead:
    """Reads a segment's head. Raises Corrupt."""
    return _head(path, filesystem.read(path, length=record.SEGMENT_HEAD_BYTES))[0]


def _head(path: Path, data: bytes) -> tuple[SegmentHead, int]:
    """Decodes a segment's head, and returns it with the offset after it. Raises Corrupt."""
    try:
        # The head is never torn: it was synced under a temporary name before the file was renamed.
        head, offset = record.decode_segment_head(data)
    except BadRecord as bad:
        raise corrupt(path, bad) from None
    if file_name(head.sequence) != path.name:
        raise corrupt(path, BadRecord(0, f"this is segment {head.sequence} under another name"))
    return head, offset


def read_segment(filesystem: Filesystem, path: Path, *, newest: bool) -> Segment:
    """Reads a whole segment. Raises Corrupt, naming file and offset, for damage that a crash cannot explain."""
    data = filesystem.read(path)
    head, offset = _head(path, data)
    parts: list[Entries | Record] = []
    torn: TornTail | None = None
    while offset < len(data):
        offset = _read_entries(data, offset, head.salt, parts)
        if offset == len(data):
            break
        try:
            found = record.decode(data, offset, salt=head.salt)
        except BadRecord as bad:
            if not newest:
                raise corrupt(path, bad) from None
            length = len(data[offset:].rstrip(b"\0"))
            if not length:
                break
            for later in record.good_records_after(data, offset, salt=head.salt):
                if later.synced > offset:
                    raise corrupt(
                        path, BadRecord(offset, f"{bad.why}, and a valid record follows at {later.offset}")
                    ) from None
            torn = TornTail(offset, length, bad.why)
            break
        parts.append(found)
        offset = found.end
    return Segment(path, head, tuple(parts), offset, torn)


def _read_entries(data: bytes, at: int, salt: int, parts: list[Entries | Record]) -> int:
    """Adds the valid entries from offset `at` on to `parts`. Returns the offset of the first other record.

    This is `record.decode` for entries, inlined because a restart may check a million of them. Anything that is not
    clearly valid is left to `record.decode`.
    """
    unpack, crc32, view = record.FRAME.unpack_from, zlib.crc32, memoryview(data)
    header_bytes, checked_bytes = record.HEADER_BYTES, record.HEADER_BYTES - 4
    magic, kind, own = record.MAGIC, int(Kind.ENTRY), INTERNAL[0]
    size, last_start = len(data), len(data) - record.HEADER_BYTES
    index = run_term = -1
    run = Entries(0, 0)
    add_start = add_end = run.starts.append
    while at <= last_start:
        found_magic, found_kind, length, payload_crc, synced, term, found_index, header_crc = unpack(data, at)
        start = at + header_bytes
        end = start + length
        if (
            found_magic != magic
            or found_kind != kind
            or end > size
            or synced > at
            or crc32(view[at : at + checked_bytes], salt) != header_crc
            or crc32(view[start:end], salt) != payload_crc
            or length > record.PAYLOAD_BYTES_MAX
        ):
            break
        index += 1
        if found_index != index or term != run_term:
            index, run_term = found_index, term
            run = Entries(index, term)
            parts.append(run)
            add_start, add_end = run.starts.append, run.ends.append
        add_start(at)
        add_end(end)
        if length and data[start] == own:
            run.internal.append(LogEntry(index, term, data[start:end]))
        at = end
    return at
