"""Sets up stdout and stderr: their encoding, and tolerance of closed streams and broken pipes."""

from __future__ import annotations

import io
import os
import select
import sys
from typing import Any, TextIO


class _Patient(io.FileIO):
    """Waits for a slow reader, also where a program that has the stream as well has made it not to block.

    An interrupt may come when the system has just taken the data. The buffer above does not hear of it then, and tries
    again when the program ends: it is told now, so that nobody reads the same twice."""

    _untold = b""

    def write(self, data: Any) -> int:
        untold, self._untold = self._untold, b""
        if untold and bytes(data[: len(untold)]) == untold:
            return len(untold)
        taken: list[int | None] = [None]
        try:
            while True:
                taken[:] = map(super().write, (data,))  # Python looks for signals between calls: none gets in between
                if taken[0] is not None:
                    return taken[0]
                select.select((), (self,), ())
        except BaseException:
            self._untold = bytes(data[: taken[0] or 0])
            raise


class _Unheard(_Patient):
    """stderr whose reader may leave, or whose disk be full: that changes neither the work nor the exit code."""

    def write(self, data: Any) -> int:
        try:
            return super().write(data)
        except OSError:
            return len(data)


def prepare() -> None:
    """To be called once, before anything is read or written.

    What goes into files and pipes is UTF-8, as manifests and JSON are, whatever the locale: it can be applied again. A
    terminal gets its own encoding, with `?` for what that lacks. Streams that are closed (`>&-`) are empty ones.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # in this order, so that each gets its own number
            nowhere = os.open(os.devnull, os.O_RDWR)
            setattr(sys, name, os.fdopen(nowhere, mode, closefd=False))
    # Over the same descriptors; the buffers are empty yet.
    sys.stdout = _text(sys.stdout, _Patient(sys.stdout.fileno(), "w", closefd=False))
    sys.stderr = _text(sys.stderr, _Unheard(sys.stderr.fileno(), "w", closefd=False))


def _text(before: TextIO, raw: io.FileIO) -> io.TextIOWrapper:
    shown = raw.isatty()
    encoding, errors = (before.encoding, "replace") if shown else ("utf-8", "backslashreplace")
    by_line = shown or isinstance(raw, _Unheard)
    return io.TextIOWrapper(io.BufferedWriter(raw), encoding, errors, line_buffering=by_line)


def flush() -> None:
    """Writes what is left for stdout. That its reader left (`| head`) is fine; raises OSError for a full disk."""
    try:
        sys.stdout.flush()
    except BrokenPipeError:
        drop()


def drop() -> None:
    """From now on stdout goes nowhere, with what is left for it."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.stdout.fileno())
    os.close(nowhere)
