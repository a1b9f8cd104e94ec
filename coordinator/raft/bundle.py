"""Defines a snapshot transfer's bytes in a fabric with on-disk tables: the table file, then the snapshot file.

    offset  size  field (little-endian)
         0     8  magic
         8     4  format
        12     4  CRC-32 of the table file
        16     8  length of the table file
        24        the table file, then the snapshot file (`wal.snapshots`), which has its own checksum

The table file is a copy made for the transfer, so it is at least as new as the snapshot. Until the first row exists,
the snapshot file is sent alone. Earlier releases accept that form, and no row is written while a member runs one.
"""

import struct
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.tables.copies import IncomingCopy, TableCopy
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal.snapshots import Snapshots

MAGIC: Final = b"CLBUNDLE"
FORMAT: Final = 1
_HEAD: Final = struct.Struct("<8sIIQ")


@dataclass(frozen=True, slots=True)
class OutgoingBundle:
    """Reads the bytes of one snapshot transfer. If `tables` is None, only the snapshot file is sent."""

    snapshots: Snapshots
    index: int
    tables: TableCopy | None

    def total_bytes(self) -> int:
        """Returns the size of the transfer. Raises KeyError if the snapshot is gone."""
        return self.snapshots.file_size(self.index) + (_HEAD.size + self.tables.size_bytes if self.tables else 0)

    def read(self, offset: int, length: int) -> bytes:
        """Reads up to `length` bytes; at offset 0, always the whole head. Blocks. Raises OSError."""
        tables = self.tables
        if tables is None:
            return self.snapshots.read_part(self.index, offset, length)
        if offset >= (end := _HEAD.size + tables.size_bytes):
            return self.snapshots.read_part(self.index, offset - end, length)
        head = _HEAD.pack(MAGIC, FORMAT, tables.crc32, tables.size_bytes)[offset:]
        return head + tables.read(max(0, offset - _HEAD.size), max(0, length - len(head)))


class TablePart:
    """Receives the part of a bundle that precedes the snapshot file, which starts at `end`. Every method blocks."""

    def __init__(self, first_chunk: bytes, total_bytes: int, tables: Tables) -> None:
        """Raises ValueError for a head that this version cannot read, DiskFull, Unavailable."""
        if len(first_chunk) < _HEAD.size:
            raise ValueError("the head of the snapshot bundle is truncated")
        _, version, crc32, size_bytes = _HEAD.unpack_from(first_chunk)
        if version != FORMAT:
            raise ValueError(f"the snapshot bundle has format {version}, this version reads format {FORMAT}")
        self.end: int = _HEAD.size + size_bytes
        if self.end >= total_bytes:
            raise ValueError(f"a snapshot bundle of {total_bytes} bytes cannot hold {size_bytes} bytes of tables")
        self.offset = 0
        self.copy = IncomingCopy(tables.file, tables.temporary(), size_bytes=size_bytes, crc32=crc32)

    def append(self, data: bytes) -> bytes:
        """Stores the table file's part of the next chunk, and returns the rest. Raises DiskFull, Unavailable."""
        share = self.end - self.offset
        if share:
            self.copy.append(data[max(0, _HEAD.size - self.offset) : share])
            self.offset += min(share, len(data))
        return data[share:]
