"""Reads what a container has written since a position, as chunks. All functions block; call them in a thread, and not
during a rotation."""

import contextlib
import itertools
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.agent.logs import files, run_index
from cloudless.agent.logs.chunks import LINE_BYTES_MAX, LogChunk, LogSource, cost_of

_LINES_MAX: Final = 4096  # with LINE_BYTES_MAX, bounds the cost of a chunk
_CHUNK: Final = re.compile(rb"(?:[^\n]*\n){1,%d}" % _LINES_MAX)
_LINE: Final = re.compile(rb"[^\n]*\n|[^\n]+")
_NS_PER_MS: Final = 1_000_000
_TIE_NS: Final = 1_000_000_000  # a time that is further behind the previous line's comes from a clock that was set back


@dataclass(frozen=True, slots=True)
class Position:
    """Records how far a log was read. It is stored in the follower's checkpoint."""

    offset: int = 0  # of the next byte, in the whole log
    attempt: int = 0
    time_ns: int = 0  # of the last line


@dataclass(frozen=True, slots=True)
class Increment:
    chunks: list[LogChunk]
    position: Position
    cost_bytes: int = 0  # the part of the budget that was used
    unfinished: bool = False  # a line without a newline is left


@dataclass(slots=True)
class _Raw:
    """Holds unmasked output from `start` on. Both lists are sorted by the offset in the whole log."""

    start: int = 0
    rotated_away: bool = False  # earlier output was wanted, and is no longer in the files
    data: bytes = b""
    times_ms: list[tuple[int, int]] = field(default_factory=list)  # the bytes before the offset existed by then
    runs: list[tuple[int, int]] = field(default_factory=list)  # this attempt begins at the offset


def read(
    path: Path,
    source: LogSource,
    position: Position,
    *,
    size: int | None,
    budget_bytes: int,
    flush: bool,
    mask: Callable[[str], str],
) -> Increment:
    """Returns the lines after `position`. If they cost more than `budget_bytes`, the oldest are replaced by a notice:
    the last lines of a replica matter most.

    Only `size` bytes of the current file are read (None: all). `flush` also takes a last line without a newline.
    `mask` must keep the newlines. Raises OSError.
    """
    raw = _read_raw(path, position.offset, size=size, bytes_max=budget_bytes)
    if raw is None:
        return Increment([], position)
    if raw.start + len(raw.data) < position.offset:  # the log was replaced, or discarded on a full disk
        again = Position(0, position.attempt, position.time_ns)
        return read(path, source, again, size=size, budget_bytes=budget_bytes, flush=flush, mask=mask)
    data, end = raw.data, len(raw.data)
    if not flush:
        end = _finished(data)
    begin = _affordable(data, end, budget_bytes, at_line=raw.start == position.offset)
    chunks: list[LogChunk] = []
    attempt, last_ns = position.attempt, position.time_ns

    def add(text: bytes, time_ms: int, *, until: int, skipped_bytes: int = 0) -> None:
        """Appends a chunk of `text`, with a time that is later than the previous line's."""
        nonlocal last_ns
        time_ns = time_ms * _NS_PER_MS
        if 0 <= last_ns - time_ns < _TIE_NS:
            time_ns = last_ns + 1
        chunks.append(LogChunk(source, attempt, time_ns, text, raw.start + until + 1, skipped_bytes))
        last_ns = time_ns + text.count(b"\n") - 1

    skipped = raw.start + begin - position.offset
    for start, stop, time_ms, run in _spans(raw, begin, end):
        attempt = attempt if run is None else run
        if skipped:
            add(_notice(skipped, raw), time_ms, until=begin, skipped_bytes=skipped)
            skipped = 0
        text = mask(data[start:stop].decode(errors="surrogateescape")).encode(errors="surrogateescape")
        for part, until in _parts(data[start:stop], text):
            add(part, time_ms, until=start + until)
    if skipped:
        add(_notice(skipped, raw), raw.times_ms[-1][1], until=begin, skipped_bytes=skipped)
    after = Position(raw.start + end, attempt, last_ns)
    return Increment(chunks, after, cost_of(data[begin:end]), unfinished=end < len(data))


def end_of_run(path: Path, attempt: int) -> bytes:
    """Returns the last lines of one run, unmasked, in at most `LINE_BYTES_MAX`. Raises OSError."""
    names = [name for name in (files.rotated(path), path) if name.exists()]
    runs = [((files.read_base(name) or 0) + run.offset, run.attempt) for name in names for run in run_index.read(name)]
    start = min((offset for offset, number in runs if number == attempt), default=0)
    end = min((offset for offset, number in runs if number > attempt), default=None)
    data = b""
    for name in reversed(names):
        base, size = files.read_base(name) or 0, name.stat().st_size
        stop = size if end is None else min(max(end - base, 0), size)
        first = min(max(start - base, stop - LINE_BYTES_MAX + len(data), 0), stop)
        with name.open("rb") as file:
            data = os.pread(file.fileno(), stop - first, first) + data
    return data if len(data) < LINE_BYTES_MAX else data.partition(b"\n")[2] or data


def _notice(skipped_bytes: int, raw: _Raw) -> bytes:
    """Returns the log line that reports how many bytes were skipped, and which setting to check."""
    setting = b"runtime.log_max" if raw.rotated_away else b"log_shipping.rate"
    return b"[cloudless] %d bytes of output were skipped: see %s\n" % (skipped_bytes, setting)


def _read_raw(path: Path, offset: int, *, size: int | None, bytes_max: int) -> _Raw | None:
    """Reads at most the last `bytes_max` bytes after `offset`. Returns None if there is no log."""
    with contextlib.ExitStack() as stack:
        try:
            current = stack.enter_context(path.open("rb", buffering=0))
        except FileNotFoundError:
            return None
        base, length = files.read_base(path) or 0, os.fstat(current.fileno()).st_size
        if size is not None and offset <= base + size:
            length = min(length, size)
        parts = [(path, current, base, length)]
        start = min(max(offset, base + length - bytes_max), base + length)
        if start < base:
            with contextlib.suppress(FileNotFoundError):
                old = stack.enter_context(files.rotated(path).open("rb", buffering=0))
                old_length = os.fstat(old.fileno()).st_size
                if files.read_base(files.rotated(path)) == base - old_length:
                    parts.insert(0, (files.rotated(path), old, base - old_length, old_length))
        raw = _Raw(max(start, parts[0][2]), rotated_away=start < parts[0][2])
        for name, file, base, length in parts:
            first = max(0, raw.start - base)
            raw.data += os.pread(file.fileno(), max(0, length - first), first)
            modified_ms = os.fstat(file.fileno()).st_mtime_ns // _NS_PER_MS
            index = files.LogIndex.read(name, fallback_ms=modified_ms or 1, from_offset=first)
            for index_size, time_ms in zip(index.sizes, index.times_ms, strict=True):
                raw.times_ms.append((base + min(index_size, length), time_ms))
                if index_size >= length:
                    break
            raw.runs += [(base + run.offset, run.attempt) for run in run_index.read(name)]
        return raw


def _finished(data: bytes) -> int:
    """Returns the length of the whole lines. An overlong rest counts up to its last white space, to keep secrets
    whole."""
    end = data.rfind(b"\n") + 1
    if len(data) - end < LINE_BYTES_MAX:
        return end
    space = max(data.rfind(b"\r", end), data.rfind(b" ", end)) + 1
    return space if len(data) - space < LINE_BYTES_MAX else len(data)


def _affordable(data: bytes, end: int, budget_bytes: int, *, at_line: bool) -> int:
    """Returns the start of the last whole lines within the budget. A cut line may hold part of a secret, and is left
    out."""
    begin = 0 if at_line else data.find(b"\n", 0, end) + 1 or end
    while begin < end and (cost := cost_of(data[begin:end])) > budget_bytes:
        cut = end - (end - begin) * budget_bytes // cost
        begin = data.find(b"\n", max(begin, cut - 1), end) + 1 or end
    return begin


def _spans(raw: _Raw, begin: int, end: int) -> Iterator[tuple[int, int, int, int | None]]:
    """Yields ranges of `raw.data` whose lines begin at one time and in one run, with that time and the attempt, if
    known."""
    times, runs = iter(raw.times_ms), itertools.chain(raw.runs, [(raw.start + end, 0)])
    until, time_ms = next(times)
    run_at, next_attempt = next(runs)
    attempt = None
    while begin < end:
        while until <= raw.start + begin:
            until, time_ms = next(times)
        while run_at <= raw.start + begin:
            attempt = next_attempt
            run_at, next_attempt = next(runs)
        stop = min(raw.data.find(b"\n", until - raw.start - 1, end) + 1 or end, run_at - raw.start)
        yield begin, stop, time_ms, attempt
        begin = stop


def _parts(raw: bytes, masked: bytes) -> Iterator[tuple[bytes, int]]:
    """Yields `masked` in pieces of bounded size that end with a newline, each with the offset of its end in `raw`. Both
    have the same number of lines."""
    if masked != raw:
        end = 0
        for before, after in zip(_LINE.findall(raw), _LINE.findall(masked), strict=True):
            end += len(before)
            pieces = [piece for piece, _ in _parts(after, after)]
            yield from zip(pieces, range(end - len(pieces) + 1, end + 1), strict=True)
        return
    at = 0
    while at < len(raw):
        window = raw[at : at + LINE_BYTES_MAX + 1]
        if whole := window.rfind(b"\n") + 1:
            for piece in _CHUNK.findall(window, 0, whole):
                yield piece, (at := at + len(piece))
        else:
            yield window[:LINE_BYTES_MAX] + b"\n", (at := min(at + LINE_BYTES_MAX, len(raw)))
