"""Reads and writes the file of one chunk. Stored files must stay readable in every release.

    "CLC1" | stamp (8 bytes, big-endian) | CRC-32 of these 12 bytes | the chunk

The header lies within one sector, so that it can be overwritten in place.
"""

import os
import struct
import zlib
from typing import Final

HEADER_BYTES: Final = 16
CHUNK_BYTES_MAX: Final = 2**20 + 4096  # a full chunk with its cipher's overhead, and a margin
_MAGIC: Final = b"CLC1"
_BLOCK_BYTES: Final = 4096


def header(stamp: int) -> bytes:
    """Returns the file's header: the magic bytes, the stamp and their CRC-32."""
    start = _MAGIC + struct.pack(">Q", stamp)
    return start + struct.pack(">I", zlib.crc32(start))


def read_stamp(descriptor: int) -> int:
    """Returns the file's stamp; 0 if the header is damaged. The chunk may still be intact; the next `confirm` stamps it
    again."""
    found = os.pread(descriptor, HEADER_BYTES, 0)
    stamp = int.from_bytes(found[4:12])
    return stamp if found == header(stamp) else 0


def read_chunk(descriptor: int) -> bytes:
    """Returns the bytes after the header, at most one more than a chunk may have, without verifying."""
    size = os.fstat(descriptor).st_size - HEADER_BYTES
    return os.pread(descriptor, min(max(size, 0), CHUNK_BYTES_MAX + 1), HEADER_BYTES)


def write(descriptor: int, stamp: int, chunk: bytes) -> None:
    """Writes the header and the whole chunk to the descriptor, without syncing."""
    written = os.writev(descriptor, (header(stamp), chunk))
    while written < HEADER_BYTES + len(chunk):  # after a short write, the next write raises the cause
        written += os.write(descriptor, (header(stamp) + chunk)[written:])


def occupied(file_bytes: int) -> int:
    """Returns the disk space that a file of this size takes."""
    return -(-file_bytes // _BLOCK_BYTES) * _BLOCK_BYTES


FILE_BYTES_MAX: Final = occupied(HEADER_BYTES + CHUNK_BYTES_MAX)
