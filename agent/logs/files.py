"""Reads container log files: the last lines, the lines since a time, and newly appended data.

A log is a plain file that the runtime appends to. When it exceeds its limit, `watcher` copies it to `<log>.1` and
truncates it in place, because containerd's `file://` logger keeps writing to the file that it opened. The log has no
timestamps. A sidecar `<log>.idx` gets a (size, time) pair when the log grows. It gives the latest time at which each
line can have been written. `since` and `timestamps` are therefore accurate to about 0.1 s while the agent runs. Lines
written while it is down get the log's last modification time.

`reader` builds on these functions. They do blocking reads in bounded chunks; call them in a thread.
"""

import os
import struct
from bisect import bisect_right
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

READ_BYTES: Final = 256 * 1024
# A longer line is returned in parts.
LINE_BYTES_MAX: Final = 256 * 1024
_SIZE_MAX: Final = 1 << 62
INDEX_ENTRY: Final = struct.Struct("<qq")  # size of the log in bytes, wall clock ms


def rotated(path: Path) -> Path:
    """Returns the path of the log's rotated file, which ends in `.1`."""
    return path.with_name(path.name + ".1")


def index_of(path: Path) -> Path:
    """Returns the path of the log's index file, which ends in `.idx`."""
    return path.with_name(path.name + ".idx")


def base_of(path: Path) -> Path:
    return path.with_name(path.name + ".base")


def read_base(path: Path) -> int | None:
    """Returns the offset of this file's first byte in the whole log; None if it was not recorded."""
    try:
        return int(base_of(path).read_text())
    except OSError, ValueError:
        return None


def write_base(path: Path, base: int) -> None:
    """Atomically writes `base` to the base file that accompanies the log at `path`."""
    temporary = path.with_name(path.name + ".base-new")
    temporary.write_text(str(base))
    os.replace(temporary, base_of(path))


@dataclass(frozen=True, slots=True)
class LogIndex:
    """Records the log's size over time. Sizes and times never decrease."""

    sizes: tuple[int, ...] = ()
    times_ms: tuple[int, ...] = ()

    @classmethod
    def read(cls, path: Path, *, fallback_ms: int = 0, from_offset: int = 0) -> LogIndex:
        """Reads a log's index, ignoring a torn or damaged tail. Data that it does not cover gets `fallback_ms`. The
        entries for data before `from_offset` are not read."""
        try:
            with index_of(path).open("rb", buffering=0) as file:

                def size_at(entry: int) -> int:
                    """Returns the log size recorded in an index entry, or the maximum if the entry is zeroed."""
                    size = int.from_bytes(os.pread(file.fileno(), 8, entry * INDEX_ENTRY.size), "little")
                    return size or _SIZE_MAX  # a power cut leaves zeros

                entries = range(os.fstat(file.fileno()).st_size // INDEX_ENTRY.size)
                file.seek(bisect_right(entries, from_offset, key=size_at) * INDEX_ENTRY.size)
                data = file.readall()
        except OSError:
            data = b""
        sizes: list[int] = []
        times: list[int] = []
        for size, time_ms in INDEX_ENTRY.iter_unpack(data[: len(data) - len(data) % INDEX_ENTRY.size]):
            if not 0 < size < _SIZE_MAX or (sizes and (size <= sizes[-1] or time_ms < times[-1])):
                continue
            sizes.append(size)
            times.append(time_ms)
        if fallback_ms:
            sizes.append(_SIZE_MAX)
            times.append(max(fallback_ms, times[-1] if times else 0))
        return cls(tuple(sizes), tuple(times))

    def time_ms(self, offset: int) -> int:
        """Returns the latest time at which the byte at `offset` can have been written; 0 if unknown."""
        at = bisect_right(self.sizes, offset)
        return self.times_ms[at] if at < len(self.times_ms) else 0

    def offset_since(self, since_ms: int) -> int:
        """Returns the first offset whose time is `since_ms` or later."""
        at = bisect_right(self.times_ms, since_ms - 1)
        return self.sizes[at - 1] if at else 0


def tail_offset(file: int, *, end: int, lines: int) -> int:
    """Returns where the last `lines` lines of the first `end` bytes begin, reading backwards in blocks. A last line
    without its newline counts as one."""
    if lines <= 0:
        return end
    found = 0
    position = end
    while position > 0:
        start = max(0, position - READ_BYTES)
        block = os.pread(file, position - start, start)
        at = len(block)
        while (at := block.rfind(b"\n", 0, at)) >= 0:
            if start + at == end - 1:
                continue  # the newline that ends the last line
            found += 1
            if found == lines:
                return start + at + 1
        position = start
    return 0


def count_lines(file: int, *, end: int) -> int:
    """Returns the number of lines in the first `end` bytes, including a last line without a newline."""
    count, position, last = 0, 0, b"\n"
    while position < end and (block := os.pread(file, min(READ_BYTES, end - position), position)):
        count += block.count(b"\n")
        position += len(block)
        last = block[-1:]
    return count + (last != b"\n")


def line_start(file: int, offset: int, *, end: int) -> int:
    """Returns the offset of the first line that starts at or after `offset`."""
    if offset <= 0 or os.pread(file, 1, offset - 1) == b"\n":
        return max(0, min(offset, end))
    while offset < end and (block := os.pread(file, min(READ_BYTES, end - offset), offset)):
        at = block.find(b"\n")
        if at >= 0:
            return offset + at + 1
        offset += len(block)
    return end


def stamp(line: bytes, time_ms: int) -> bytes:
    """Returns the line prefixed with its time in RFC 3339, as `docker logs --timestamps` writes it."""
    when = datetime.fromtimestamp(time_ms / 1000, UTC)
    return when.strftime("%Y-%m-%dT%H:%M:%S.").encode() + b"%03dZ " % (time_ms % 1000) + line
