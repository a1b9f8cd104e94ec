"""Encodes the objects of the log archive: JSON lines, sorted by time and compressed with zstd. It is pure.

    _recent/LAST-FIRST-ID.jsonl.zst               the lines of all workloads that arrived within a few seconds
    NAMESPACE/WORKLOAD/LAST-FIRST-ID.jsonl.zst    the lines of one workload

LAST and FIRST are the times of its lines, in ms. Stored segments must stay readable in every release.

The key states the format, so that it is known without a download. Format 1 has the endings above. Format N has `.vN.`
after the ID, and any ending.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from compression import zstd
from typing import Final, NamedTuple

import msgspec

from cloudless.backups.repository.cipher import CHUNK_BYTES
from cloudless.errors import Corrupt

FORMAT: Final = 1
RECENT: Final = "_recent/"  # no namespace can have this name
TEXT_MAX: Final = 16 * 1024  # characters of a line
TIME_MS_MAX: Final = 10**13 - 1
PLAIN_BYTES_MAX: Final = 2 * 2**20
LINE_OVERHEAD_BYTES: Final = 160
_KEY: Final = re.compile(
    r"(_recent/|[^/]+/[^/]+/)([0-9]{13})-([0-9]{13})-[0-9a-f]+\.(?:jsonl\.zst|v([2-9]|[1-9][0-9]{1,3})\..+)"
)
_REMEMBERED: Final = 20_000
_SAME_WITHIN_MS: Final = 2_000


class Line(msgspec.Struct, frozen=True, order=True, gc=False):
    """Holds one log line, and sorts in the order of output. `ReplicaLogLine` in replica_log.proto describes the
    fields."""

    time_ms: int
    replica: str
    container: str
    position: int
    namespace: str
    workload: str
    node: str
    text: str


class Segment(NamedTuple):
    """Describes a stored object of the archive."""

    key: str
    directory: str  # RECENT, or that of a workload
    first_ms: int
    last_ms: int
    size_bytes: int
    data_id: bytes = b""
    format: int = 1


class Packed(NamedTuple):
    first_ms: int
    last_ms: int
    data: bytes


_ENCODER: Final = msgspec.json.Encoder()
_DECODER: Final = msgspec.json.Decoder(Line)


def directory_of(namespace: str, workload: str) -> str:
    return f"{namespace}/{workload}/"


def key_of(directory: str, packed: Packed, digest: str) -> str:
    """Returns the segment's object key: the directory, its last and first time, and a short digest."""
    return f"{directory}{packed.last_ms:013}-{packed.first_ms:013}-{digest[:12]}.jsonl.zst"


def parse_key(key: str, size_bytes: int, data_id: bytes = b"") -> Segment | None:
    """Parses an object's key as a segment; None for an object that a user has put into the bucket."""
    match = _KEY.fullmatch(key)
    if match is None or not (match[4] or 0 < size_bytes <= CHUNK_BYTES):
        return None
    return Segment(key, match[1], int(match[3]), int(match[2]), size_bytes, data_id, int(match[4] or 1))


def cut(text: str) -> str:
    """Truncates a text that exceeds the maximum length, and ends it with an ellipsis."""
    return text if len(text) <= TEXT_MAX else text[: TEXT_MAX - 1] + "…"


def weight(lines: Iterable[Line]) -> int:
    """Estimates the bytes of the lines before compression."""
    return sum(len(line.text) + LINE_OVERHEAD_BYTES for line in lines)


def pack(lines: Iterable[Line], bytes_max: int = CHUNK_BYTES) -> list[Packed]:
    """Sorts the lines, drops duplicates, and splits them into objects of `bytes_max`. One line may exceed that."""
    return list(_packed(Duplicates().dropped(sorted(lines)), bytes_max))


def _packed(lines: Sequence[Line], bytes_max: int) -> Iterator[Packed]:
    """Yields the lines compressed, halving them until each part fits `bytes_max` or is one line."""
    if not lines:
        return
    plain = _ENCODER.encode_lines(lines)
    data = zstd.compress(plain) if len(plain) <= PLAIN_BYTES_MAX else b""
    if 0 < len(data) <= bytes_max or len(lines) == 1:
        yield Packed(lines[0].time_ms, lines[-1].time_ms, data)
        return
    del plain, data
    yield from _packed(lines[: len(lines) // 2], bytes_max)
    yield from _packed(lines[len(lines) // 2 :], bytes_max)


def unpack(data: bytes) -> list[Line]:
    """Raises Corrupt."""
    try:
        decompressor = zstd.ZstdDecompressor()
        lines = _DECODER.decode_lines(decompressor.decompress(data, PLAIN_BYTES_MAX + 1))
        if decompressor.eof and all(0 <= line.time_ms <= TIME_MS_MAX and 0 <= line.position < 2**63 for line in lines):
            return lines
    except zstd.ZstdError, ValueError:
        pass
    raise Corrupt("the object is not a segment of the log archive", reason="BadLogSegment")


class Duplicates:
    """Recognises the second copy of a line: after a retry or an interrupted compaction, or from its node.

    The position alone is not enough, because a log that loses its end in a power cut reuses positions. The text alone
    is not either, because the archive masks secrets."""

    def __init__(self) -> None:
        self._newer: dict[tuple[str, str, int], tuple[int, int]] = {}
        self._older: dict[tuple[str, str, int], tuple[int, int]] = {}

    def dropped(self, lines: Iterable[Line]) -> list[Line]:
        """Returns the lines without those that were seen recently."""
        kept = []
        for line in lines:
            key, text = (line.replica, line.container, line.position), hash(line.text)
            seen = self._newer.get(key) or self._older.get(key)
            if seen is None or (seen[1] != text and abs(seen[0] - line.time_ms) > _SAME_WITHIN_MS):
                kept.append(line)
                self._newer[key] = line.time_ms, text
                if len(self._newer) >= _REMEMBERED:
                    self._newer, self._older = {}, self._newer
        return kept
