"""Resumes a log stream after an interruption, without repeating or losing lines."""

import re
from collections import deque
from datetime import UTC, datetime
from typing import Final

LINES_KEPT: Final = 5_000
# A line's timestamp can differ between reads: it is the file's modification time when streamed live, and comes from an
# index later.
_SAME_WITHIN_S: Final = 2.0
_STAMP: Final = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3})Z ")


class OverlapFilter:
    """Takes timestamped lines and returns them with or without timestamps, removing duplicates after a reconnect.

    After `resume`, the log is read again from shortly before the break, and lines that match the last ones shown are
    dropped. Lines match if their text is equal and their times are close. If the overlap cannot be determined, lines
    are repeated rather than lost.
    """

    def __init__(self, *, timestamps: bool) -> None:
        self.begun = False  # data has arrived
        self.repeats = False  # set if no overlap was found; the caller reports and clears it
        self._timestamps = timestamps
        self._shown: deque[bytes] = deque(maxlen=LINES_KEPT)
        self._rest = b""  # an incomplete last line
        self._before: list[bytes] = []
        self._places: list[int] = []  # candidate positions of the next line in `_before`
        self._held: list[bytes] = []
        self._matching = False

    def resume(self) -> None:
        """Starts matching the overlap. Call it before the log is read again."""
        self._rest = b""
        self._held = []
        self._before = list(self._shown)
        self._places = list(range(len(self._before)))
        self._matching = bool(self._before)

    def new(self, data: bytes) -> bytes:
        """Returns the complete lines of the data that have not been shown yet."""
        self.begun = True
        *lines, self._rest = (self._rest + data).split(b"\n")
        if not self._matching:
            return self._show(lines)
        for number, line in enumerate(lines):
            self._held.append(line)
            self._places = [place + 1 for place in self._places if _same(self._before[place], line)]
            if self._places and self._places[-1] == len(self._before):
                return self._finish_matching(lines[number + 1 :])
            if not self._places:
                self.repeats = True
                return self._finish_matching([*self._held, *lines[number + 1 :]])
        return b""

    def end(self) -> bytes:
        """Returns the last line if it has no trailing newline."""
        rest, self._rest = self._rest, b""
        return self._text(rest)

    def _finish_matching(self, lines: list[bytes]) -> bytes:
        """Stops looking for the overlap, clears its buffers, and returns the lines as output."""
        self._matching, self._held, self._before = False, [], []
        return self._show(lines)

    def _show(self, lines: list[bytes]) -> bytes:
        """Records the lines as shown, and returns their output text."""
        self._shown.extend(lines)
        return b"".join(self._text(line) + b"\n" for line in lines)

    def _text(self, line: bytes) -> bytes:
        """Returns the line without its timestamp, unless timestamps were requested."""
        return line if self._timestamps else _parts(line)[1]


def _parts(line: bytes) -> tuple[bytes, bytes]:
    """Splits a line into its timestamp, which may be empty, and its text."""
    found = _STAMP.match(line)
    return (found.group(1), line[found.end() :]) if found else (b"", line)


def _same(one: bytes, other: bytes) -> bool:
    """Returns whether two lines have the same text and nearly the same timestamp."""
    if one == other:
        return True
    (one_at, one_text), (other_at, other_text) = _parts(one), _parts(other)
    if one_text != other_text or not one_at or not other_at:
        return False
    return abs(_seconds(one_at) - _seconds(other_at)) <= _SAME_WITHIN_S


def _seconds(stamp: bytes) -> float:
    """Parses an ISO timestamp as UTC into Unix seconds, or returns 0 if it is invalid."""
    try:
        return datetime.fromisoformat(stamp.decode()).replace(tzinfo=UTC).timestamp()
    except ValueError:
        return 0.0
