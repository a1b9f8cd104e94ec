"""Reads one container's log from its tail or a given time, up to the end or following new output."""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.logs import files, run_index
from cloudless.agent.logs.watcher import LogWatcher, WatchedLog
from cloudless.aio.waiting import wait_for_event

_CHUNK_BYTES: Final = 64 * 1024
# The longest that a follower waits before checking that the container still exists.
_FOLLOW_CHECK_S: Final = 1.0
_UNWATCHED_CHECK_S: Final = 0.25


@dataclass(slots=True)
class _Segment:
    """Holds the unread range of one open file."""

    file: int
    position: int
    end: int
    index: files.LogIndex
    base: int = 0  # the offset of this file's first byte in the whole log

    def close(self) -> None:
        os.close(self.file)


@dataclass(eq=False)
class LogReader:
    """Reads one container's log. `tail_lines` -1: all lines. `since_ms` 0: from the start. `previous`: only the
    previous run's output, which cannot be followed. `from_position`: resume at an earlier reader's position, overriding
    the other options.

    Use as an async context manager, and iterate `chunks` once. `chunks` never raises FileNotFoundError: a log that does
    not exist yet is empty.
    """

    path: Path
    watcher: LogWatcher
    _: KW_ONLY
    tail_lines: int = -1
    since_ms: int = 0
    timestamps: bool = False
    previous: bool = False
    from_position: int = 0

    def __post_init__(self) -> None:
        self.position = 0  # the position after the last byte returned, counted from 1; 0: there is no log yet
        self.missed_bytes = 0  # bytes after `from_position` that are no longer retained
        self._segments: list[_Segment] = []  # rotated files first, the current log last
        self._log: WatchedLog | None = None
        self._rotations = 0
        self._pending = b""  # the beginning of a line whose rest is not read yet
        self._pending_ms = 0

    async def __aenter__(self) -> LogReader:
        return self

    async def __aexit__(self, *_: object) -> None:
        for segment in self._segments:
            segment.close()
        self._segments.clear()

    async def chunks(self, *, follow: bool, finished: Callable[[], bool]) -> AsyncGenerator[bytes]:
        """Yields batches of whole lines, in order; the last line may lack its newline. With `follow`, continues until
        `finished` and everything is read. A slow consumer slows the reader, never the container. Raises
        FailedPrecondition if there is no previous run."""
        follow = follow and not self.previous
        await self.open()
        while True:
            last_round = not follow or finished()
            if last_round and follow:
                await self._extend()
            log = self._find()
            change = log.changed if log is not None else asyncio.Event()
            await self.open()
            async for chunk in self._drain():
                yield chunk
            if last_round:
                break
            await wait_for_event(change, _UNWATCHED_CHECK_S if log is None else _FOLLOW_CHECK_S)
            await self._extend()
        if self._pending:
            last = self._finish_line(b"")
            self._note_position()
            yield last

    def _find(self) -> WatchedLog | None:
        """Returns the watcher's entry for this log, cached once found, or None."""
        self._log = self._log or self.watcher.find(self.path)
        return self._log

    async def open(self) -> None:
        """Finds the start position, if the log exists and this was not done yet. `chunks` also calls it."""
        if self._segments:
            return
        async with self.watcher.rotating:
            log = self._find()
            self._rotations = log.rotations if log is not None else 0
            self._segments = await asyncio.to_thread(self._open_files)
        if self._segments:
            self._note_position()

    def _open_files(self) -> list[_Segment]:
        """Opens the rotated and current log files, and returns them positioned at the requested start."""
        found: list[_Segment] = []
        paths: list[Path] = []
        for path in (files.rotated(self.path), self.path):
            try:
                file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            except FileNotFoundError:
                continue
            status = os.fstat(file)
            index = files.LogIndex.read(path, fallback_ms=status.st_mtime_ns // 1_000_000)
            found.append(_Segment(file, 0, status.st_size, index))
            paths.append(path)
        if found and not self.previous and not self.path.exists():
            for segment in found:
                segment.close()
            return []
        if self.previous:  # without a file, this reports that there is no previous run
            try:
                ranges = run_index.previous(paths, [segment.end for segment in found])
            except BaseException:
                for segment in found:
                    segment.close()
                raise
            for segment, (start, end) in zip(found, ranges, strict=True):
                segment.position, segment.end = start, end
        self._base(found)
        if self.from_position:
            self._resume(found)
        else:
            self._skip(found)
        return found

    def _base(self, found: list[_Segment]) -> None:
        """Sets each segment's `base`, the offset of its file in the whole log."""
        if not found:
            return
        found[-1].base = files.read_base(self.path) or 0
        if len(found) == 2:
            base = files.read_base(files.rotated(self.path))
            found[0].base = found[1].base - os.fstat(found[0].file).st_size if base is None else base

    def _resume(self, found: list[_Segment]) -> None:
        """Resumes at `from_position`. A log shorter than that is a different log."""
        if not found:
            return
        wanted = self.from_position - 1
        if wanted > found[-1].base + found[-1].end:
            wanted = found[0].base
        self.missed_bytes = max(0, found[0].base - wanted)
        for segment in found:
            segment.position = min(max(wanted - segment.base, 0), segment.end)
        self.from_position = 0

    def _note_position(self) -> None:
        """Sets `position` from the first file that is not fully read."""
        segment = next((part for part in self._segments if part.position < part.end), self._segments[-1])
        self.position = segment.base + segment.position - len(self._pending) + 1

    def _skip(self, found: list[_Segment]) -> None:
        """Advances the segments' start positions to the requested tail or time."""
        wanted = self.tail_lines
        for place in range(len(found) - 1, -1, -1):
            segment = found[place]
            if self.since_ms:
                since = segment.index.offset_since(self.since_ms)
                since = files.line_start(segment.file, since, end=segment.end)
                segment.position = max(segment.position, since)
            if wanted >= 0:
                tail = files.tail_offset(segment.file, end=segment.end, lines=wanted)
                segment.position = max(segment.position, tail)
                if place and wanted and tail == 0:
                    wanted -= files.count_lines(segment.file, end=segment.end)
                    before = found[place - 1]
                    cut = before.end and os.pread(before.file, 1, before.end - 1) != b"\n"
                    wanted = max(0, wanted + 1 if cut and segment.end else wanted)
                else:
                    wanted = 0

    async def _extend(self) -> None:
        """Extends the segments with new output, and follows a rotation."""
        if not self._segments:
            return
        async with self.watcher.rotating:
            log = self._find()
            rotations = log.rotations if log is not None else 0
            await asyncio.to_thread(self._extend_files, rotations - self._rotations)
            self._rotations = rotations

    def _extend_files(self, rotated_times: int) -> None:
        """Extends the readable range to the file's new end, adding the rotated copy after a rotation."""
        current = self._segments[-1]
        if rotated_times:  # the unread rest is in the copy; after two rotations, part of it is lost
            with contextlib.suppress(OSError):
                copy = os.open(files.rotated(self.path), os.O_RDONLY | os.O_CLOEXEC)
                status = os.fstat(copy)
                times = files.LogIndex.read(files.rotated(self.path), fallback_ms=status.st_mtime_ns // 1_000_000)
                base = files.read_base(files.rotated(self.path))
                dropped = 0 if base is None else max(0, base - current.base)  # the copy of a flood has only its end
                start = min(max(0, current.position - dropped), status.st_size) if rotated_times == 1 else 0
                copied = _Segment(copy, start, status.st_size, times, current.base if base is None else base)
                self._segments.insert(-1, copied)
        if rotated_times:
            current.position = 0
            current.base = files.read_base(self.path) or 0
        status = os.fstat(current.file)
        if status.st_size < current.position:  # truncated by another program
            current.position = 0
        current.end = status.st_size
        if self.timestamps:
            current.index = files.LogIndex((1 << 62,), (status.st_mtime_ns // 1_000_000,))

    async def _drain(self) -> AsyncIterator[bytes]:
        """Reads everything up to the segments' current ends."""
        while self._segments:
            segment = self._segments[0]
            while segment.position < segment.end:
                batch = await asyncio.to_thread(self._read_batch, segment)
                if batch is None:
                    break
                if batch:
                    self._note_position()
                    yield batch
            if len(self._segments) == 1:
                return
            self._segments.pop(0).close()

    def _read_batch(self, segment: _Segment) -> bytes | None:
        """Reads one block and returns its whole lines, buffering a trailing partial one; None if the file has
        shrunk."""
        size = min(_CHUNK_BYTES, segment.end - segment.position)
        start = segment.position
        block = os.pread(segment.file, size, start)
        if not block:
            segment.end = segment.position
            return None
        segment.position += len(block)
        out: list[bytes] = []
        begin = 0
        while (newline := block.find(b"\n", begin)) >= 0:
            if not self._pending:
                self._pending_ms = segment.index.time_ms(start + begin)
            out.append(self._finish_line(block[begin : newline + 1]))
            begin = newline + 1
        if begin < len(block):
            if not self._pending:
                self._pending_ms = segment.index.time_ms(start + begin)
            self._pending += block[begin:]
            if len(self._pending) >= files.LINE_BYTES_MAX:
                out.append(self._finish_line(b""))
        return b"".join(out)

    def _finish_line(self, rest: bytes) -> bytes:
        """Returns the pending partial line completed by `rest`, with a timestamp if requested."""
        line, self._pending = self._pending + rest, b""
        return files.stamp(line, self._pending_ms) if self.timestamps else line
