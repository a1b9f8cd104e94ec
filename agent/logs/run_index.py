"""Records where each run starts in a container's log, so that the previous run's output can be shown.

The sidecar `<log>.runs` holds (attempt, log size at its start) pairs and is rotated with the log. All functions block;
call them in a thread.
"""

import contextlib
import os
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition

_ENTRY: Final = struct.Struct("<qq")
_ENTRIES_MAX: Final = 10_000  # the most entries read from one file; more restarts would have rotated the log


@dataclass(frozen=True, slots=True)
class Run:
    attempt: int
    offset: int  # within the file in which the run began


def runs_of(log: Path) -> Path:
    return log.with_name(log.name + ".runs")


def mark(log: Path, attempt: int) -> None:
    """Records the log's size at the start of an attempt, so call it before that starts. Marking the last attempt again
    has no effect. Write errors are ignored, so that they do not prevent the start."""
    with contextlib.suppress(OSError):
        known = read(log)
        if known and known[-1].attempt >= attempt:
            return
        try:
            size = os.stat(log).st_size
        except FileNotFoundError:
            size = 0
        log.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(runs_of(log), "ab") as file:
            file.write(_ENTRY.pack(attempt, size))


def read(log: Path) -> list[Run]:
    """Returns the log's recorded runs in order, without a torn or damaged tail."""
    try:
        with open(runs_of(log), "rb") as file:
            file.seek(0, os.SEEK_END)
            file.seek(max(0, file.tell() - file.tell() % _ENTRY.size - _ENTRIES_MAX * _ENTRY.size))
            data = file.read(_ENTRIES_MAX * _ENTRY.size)
    except OSError:
        return []
    found: list[Run] = []
    for attempt, offset in _ENTRY.iter_unpack(data[: len(data) - len(data) % _ENTRY.size]):
        if offset < 0 or (found and (attempt <= found[-1].attempt or offset < found[-1].offset)):
            continue
        found.append(Run(attempt, offset))
    return found


def rotate(log: Path, rotated: Path) -> None:
    """Moves the run index to `rotated`. Call it after the log's content has moved there, and the log is empty again."""
    try:
        os.replace(runs_of(log), runs_of(rotated))
    except FileNotFoundError:
        runs_of(rotated).unlink(missing_ok=True)


def shift(log: Path, dropped_bytes: int) -> None:
    """Lowers the recorded offsets after the log has lost so many bytes at its start."""
    if runs := read(log):
        runs_of(log).write_bytes(b"".join(_ENTRY.pack(run.attempt, max(0, run.offset - dropped_bytes)) for run in runs))


def previous(files: list[Path], sizes: list[int]) -> list[tuple[int, int]]:
    """Returns the previous run's (start, end) range in each file of one log, oldest file first. Raises
    FailedPrecondition (`NoPreviousRun`; `PreviousRunForgotten` if it is no longer retained)."""
    begun: list[tuple[int, int]] = []  # absolute offset, attempt
    base = 0
    for file, size in zip(files, sizes, strict=True):
        begun += [(base + min(run.offset, size), run.attempt) for run in read(file)]
        base += size
    if not begun:
        raise FailedPrecondition("the output of the previous run is no longer retained", reason="PreviousRunForgotten")
    end, last = begun[-1]
    if last == 0:
        raise FailedPrecondition("the container has not restarted, so there is no previous run", reason="NoPreviousRun")
    start = begun[-2][0] if len(begun) > 1 else 0
    found, base = [], 0
    for size in sizes:
        found.append((min(max(start - base, 0), size), min(max(end - base, 0), size)))
        base += size
    return found
