"""Merges several logs by timestamp.

Finite logs are merged exactly. Followed logs have no end to wait for, so lines are sorted within a short window. In
both cases the number of buffered lines is bounded.
"""

import heapq
import queue
import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

LINES_HELD: Final = 500  # read-ahead per log
_BATCH_LINES: Final = 5_000
_MOMENT_S: Final = 0.2
_WRITE_BYTES: Final = 64 * 1024
_STAMP: Final = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z ")

Line = tuple[bytes, bytes]  # timestamp, and the line to print


class Source(Protocol):
    prefix: bytes

    def chunks(self, *, stamped: bool = False) -> Iterator[bytes]: ...


def together(sources: Sequence[Source], write: Callable[[bytes], object], *, follow: bool, timestamps: bool) -> None:
    """Writes the logs merged by timestamp, until all have ended. Raises BrokenPipeError if the output is closed."""
    if follow:
        _follow(sources, write, timestamps)
    else:
        _merge(sources, write, timestamps)


def lines(source: Source, *, timestamps: bool) -> Iterator[Line]:
    """Yields each line's timestamp and text. The continuation of a long line inherits the previous timestamp."""
    rest, when = b"", b""
    for data in source.chunks(stamped=True):
        *whole, rest = (rest + data).split(b"\n")
        for line in whole:
            when, shown = _split(line, when)
            yield when, source.prefix + (line if timestamps else shown) + b"\n"
    if rest:
        when, shown = _split(rest, when)
        yield when, source.prefix + (rest if timestamps else shown) + b"\n"


def _split(line: bytes, when: bytes) -> Line:
    """Splits a line into its timestamp, which defaults to `when`, and its text."""
    found = _STAMP.match(line)
    return (found.group(), line[found.end() :]) if found else (when, line)


def read_aside(source: Source, timestamps: bool, put: Callable[[Line | None], None]) -> None:
    """Passes each line to `put` on another thread, and None at the end."""

    def run() -> None:
        """Passes each line of the source to `put`, and finally `None`."""
        try:
            for line in lines(source, timestamps=timestamps):
                put(line)
        finally:
            put(None)

    threading.Thread(target=run, daemon=True).start()


def _merge(sources: Sequence[Source], write: Callable[[bytes], object], timestamps: bool) -> None:
    """Writes finite logs in exact timestamp order."""
    queues: list[queue.Queue[Line | None]] = [queue.Queue(LINES_HELD) for _ in sources]
    for source, buffer in zip(sources, queues, strict=True):
        read_aside(source, timestamps, buffer.put)
    heads: list[tuple[bytes, int, bytes]] = []
    held, size = [], 0

    def take(number: int) -> None:
        """Moves the next line of one log onto the heap, waiting for it if necessary."""
        line = queues[number].get()
        if line is not None:
            heapq.heappush(heads, (line[0], number, line[1]))

    for number in range(len(queues)):
        take(number)
    while heads:
        _, number, text = heapq.heappop(heads)
        held.append(text)
        size += len(text)
        if size >= _WRITE_BYTES or queues[number].empty():  # flush before blocking
            write(b"".join(held))
            held, size = [], 0
        take(number)
    write(b"".join(held))


def _follow(sources: Sequence[Source], write: Callable[[bytes], object], timestamps: bool) -> None:
    """Writes followed logs as they arrive, sorted within short windows."""
    arrived: queue.Queue[Line | None] = queue.Queue(_BATCH_LINES)
    for source in sources:
        read_aside(source, timestamps, arrived.put)
    left = len(sources)
    while left:
        batch: list[Line] = []
        until_s = 0.0
        while len(batch) < _BATCH_LINES and left:
            try:
                line = arrived.get(timeout=max(until_s - time.monotonic(), 0) if until_s else None)
            except queue.Empty:
                break
            until_s = until_s or time.monotonic() + _MOMENT_S
            if line is None:
                left -= 1
            else:
                batch.append(line)
        batch.sort(key=lambda item: item[0])  # stable: lines of one log keep their order
        write(b"".join(text for _, text in batch))
