"""Defines the frames between two workers, format 1. A journal stores frames as they arrived.

    frame    kind (1 byte) | length (4) | zstd, with checksum, of records
    record   kind (1 byte) | file (8) | offset (8) | length (4) | data

Numbers are big-endian. The peer is another node, so every length has a limit.
"""

import json
import struct
from collections.abc import Callable, Iterable, Iterator
from compression import zstd
from enum import IntEnum
from typing import Any, Final, NamedTuple

from cloudless.errors import Corrupt

FORMAT: Final = 1
FRAME: Final = struct.Struct("!BI")
FRAME_BYTES_MAX: Final = 64 * 2**20  # a frame ends with the record that takes it beyond `_BATCH_BYTES`
_BATCH_BYTES: Final = 2**20
_RECORD: Final = struct.Struct("!BqqI")
_OPTIONS: Final[dict[int, int]] = {
    zstd.CompressionParameter.compression_level: 1,
    zstd.CompressionParameter.checksum_flag: 1,
}


class FrameKind(IntEnum):
    MESSAGE = 1  # one record of JSON
    BLOCKS = 2  # DATA and HOLE
    PLAN = 3  # ENTRY, REMOVED, MOVED and NOTE
    CONTENTS = 4  # from the target: ENTRY and DIGESTS


class Kind(IntEnum):
    JSON = 1
    DATA = 2
    HOLE = 3  # data: its length
    DIGESTS = 4  # of consecutive blocks
    ENTRY = 5  # data: a line of a manifest; offset: 1 if the entry is to be created
    REMOVED = 6  # data: a path
    MOVED = 7  # data: the path that the file had
    NOTE = 8  # data: name, NUL, contents


class Record(NamedTuple):
    kind: int
    file: int = 0  # the inode on the source
    offset: int = 0
    data: bytes | memoryview = b""


class Frame(NamedTuple):
    kind: int
    body: bytes

    def encoded(self) -> bytes:
        return FRAME.pack(self.kind, len(self.body)) + self.body

    def records(self) -> Iterator[Record]:
        """Decompresses the frame, and yields its records. Raises Corrupt."""
        try:
            reader = zstd.ZstdDecompressor()
            plain, at = memoryview(reader.decompress(self.body, FRAME_BYTES_MAX)), 0
            if not reader.eof:
                raise malformed()
            while at < len(plain):
                kind, file, offset, length = _RECORD.unpack_from(plain, at)
                at += _RECORD.size + length
                if at > len(plain) or offset < 0:
                    raise malformed()
                yield Record(kind, file, offset, plain[at - length : at])
        except zstd.ZstdError, struct.error:
            raise malformed() from None

    def message(self, **types: type) -> dict[str, Any]:
        """Returns the frame's JSON object, which must have these keys with these types. Raises Corrupt."""
        try:
            (record,) = self.records()
            found = json.loads(bytes(record.data))
            if self.kind == FrameKind.MESSAGE and all(type(found[key]) is kind for key, kind in types.items()):
                return dict(found)
        except ValueError, LookupError, TypeError, RecursionError:
            pass
        raise malformed()


def malformed() -> Corrupt:
    """Returns the RoundCorrupt error for malformed data of a round."""
    return Corrupt("the data of a round is malformed", reason="RoundCorrupt", remedy="see the logs of both agents")


def message(**fields: object) -> Frame:
    return next(frames(FrameKind.MESSAGE, [Record(Kind.JSON, data=json.dumps(fields).encode())]))


def frames(kind: FrameKind, records: Iterable[Record]) -> Iterator[Frame]:
    done: list[Frame] = []
    batch = Batch(kind, done.append)
    for record in records:
        batch.add(record)
        if done:
            yield done.pop()
    batch.flush()
    yield from done


class Batch:
    """Collects records into frames."""

    def __init__(self, kind: FrameKind, send: Callable[[Frame], None]) -> None:
        self._kind, self._send = kind, send
        self._plain = bytearray()
        self._compressor = zstd.ZstdCompressor(options=_OPTIONS)

    def add(self, record: Record) -> None:
        """Appends the record to the batch, and flushes the batch once it is large enough."""
        self._plain += _RECORD.pack(record.kind, record.file, record.offset, len(record.data))
        self._plain += record.data
        if len(self._plain) >= _BATCH_BYTES:
            self.flush()

    def flush(self) -> None:
        """Compresses the buffered records into one frame, and sends it."""
        if self._plain:
            body = self._compressor.compress(self._plain, zstd.ZstdCompressor.FLUSH_FRAME)
            self._plain = bytearray()
            self._send(Frame(self._kind, body))
