"""Copies a log to `<log>.1`, replacing the previous copy, and truncates it in place. Call it in a thread.

The writer keeps the file open and appends, so output between the last copied byte and the truncation is lost. Copying
continues until nothing is left, which reduces that window to a few microseconds. A writer can be faster than the copy,
which would then fill the disk. So the copy is bounded, and of a flood only the end is kept.
"""

import os
from pathlib import Path
from typing import BinaryIO, Final

import structlog

from cloudless.agent.logs import files, run_index

log = structlog.get_logger(__name__)

_BLOCK_BYTES: Final = 2**20  # also what is kept of a flood


def rotate(path: Path, *, max_bytes: int, flooding: bool) -> bool:
    """Rotates a log, and returns whether output was dropped, which is `flooding` of the next call. On a full disk the
    log is still truncated, so that its writer cannot stop the node. Raises OSError."""
    with open(path, "r+b", buffering=0) as source:
        rotation = _Rotation(path, source.fileno())
        size, kept_bytes = rotation.size(), max(2 * max_bytes, _BLOCK_BYTES)
        try:
            start = rotation.line_after(size - kept_bytes) if size > kept_bytes else 0
            if (start and flooding) or not rotation.copy(start, stop=size + kept_bytes // 2):
                start = rotation.keep_end()
        except OSError as error:
            for stale in (rotation.temporary, files.index_of(path), run_index.runs_of(path)):
                stale.unlink(missing_ok=True)
            source.truncate(0)
            log.error("log.discarded", log=str(path), bytes=size, cause=str(error))
            return False
    if not start:
        log.info("log.rotated", log=str(path))
    elif not flooding:  # once, because a flood is rotated several times a second
        log.warning("log.flooded", log=str(path), remedy="make the program print less, or raise runtime.log_max")
    return start > 0


class _Rotation:
    def __init__(self, path: Path, source: int) -> None:
        self.temporary = path.with_name(path.name + ".rotating")
        self._path, self._target, self._source = path, files.rotated(path), source
        self._base = files.read_base(path) or 0
        self._published: int | None = None  # the offset at which the target begins

    def size(self) -> int:
        return os.fstat(self._source).st_size

    def line_after(self, offset: int) -> int:
        return offset + os.pread(self._source, files.LINE_BYTES_MAX, offset).find(b"\n") + 1

    def copy(self, start: int, *, stop: int) -> bool:
        """Copies from `start` on, and truncates the log. False if the writer has passed `stop` before that."""
        with open(self.temporary, "wb") as copy:
            if (end := self._catch_up(copy, start, stop)) is None:
                return False
            self._publish(start)
            if (end := self._catch_up(copy, end, stop)) is None:
                return False
            self._truncate(end)
        return True

    def keep_end(self) -> int:
        """Truncates the log, and keeps its last block. Returns the offset at which that begins."""
        start = max(0, self.size() - _BLOCK_BYTES)
        data = os.pread(self._source, _BLOCK_BYTES, start)
        self._truncate(self.size())
        cut = data.find(b"\n", 0, -1) + 1
        self.temporary.write_bytes(data[cut:])
        self._publish(start + cut)
        return start + cut

    def _catch_up(self, copy: BinaryIO, offset: int, stop: int) -> int | None:
        """Copies the log from `offset` to its end, and returns that end; None if the writer has passed `stop`."""
        while block := os.pread(self._source, _BLOCK_BYTES, offset):
            if (offset := offset + len(block)) > stop:
                return None
            copy.write(block)
            copy.flush()
        return offset

    def _truncate(self, size: int) -> None:
        """Empties the log file, and advances its recorded base offset by `size`."""
        os.ftruncate(self._source, 0)
        files.write_base(self._path, self._base + size)

    def _publish(self, start: int) -> None:
        """Replaces the target, and moves the sidecars to it."""
        index = files.index_of(self._target)
        if self._published is None:
            if files.index_of(self._path).exists():
                files.index_of(self._path).replace(index)
            run_index.rotate(self._path, self._target)
        if dropped := start - (self._published or 0):
            known = files.LogIndex.read(self._target)
            entries = ((size - dropped, time_ms) for size, time_ms in zip(known.sizes, known.times_ms, strict=True))
            index.write_bytes(b"".join(files.INDEX_ENTRY.pack(*entry) for entry in entries if entry[0] > 0))
            run_index.shift(self._target, dropped)
        os.replace(self.temporary, self._target)
        files.write_base(self._target, self._base + start)
        self._published = start
