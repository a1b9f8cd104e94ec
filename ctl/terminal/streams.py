"""Sets up stdout and stderr: their encoding, and tolerance of closed streams and broken pipes."""

import errno
import io
import os
import select
import sys
from typing import Any, TextIO

from cloudless.ctl.terminal import windows


class _BlockingWriter(io.FileIO):
    """Waits for a slow reader, even if another process that shares the stream has made it non-blocking.

    An interrupt can arrive just after the kernel has accepted the data. The buffer above then misses the result and
    retries at exit; that retry is acknowledged without writing, so that no output is duplicated.
    """

    _unreported = b""

    def write(self, data: Any) -> int:
        """Waits until the stream takes data, and does not repeat bytes that an interrupted call wrote."""
        unreported, self._unreported = self._unreported, b""
        if unreported and bytes(data[: len(unreported)]) == unreported:
            return len(unreported)
        taken: list[int | None] = [None]
        try:
            while True:
                taken[:] = map(super().write, (data,))  # `map` stores the result before Python can run a signal handler
                if taken[0] is not None:
                    return taken[0]
                select.select((), (self,), ())
        except BaseException as error:
            self._unreported = bytes(data[: taken[0] or 0])
            if sys.platform == "win32" and isinstance(error, OSError) and error.errno == errno.EINVAL:
                raise BrokenPipeError from None
            raise


class _BestEffortWriter(_BlockingWriter):
    """A stderr that ignores a closed pipe or a full disk, so that neither affects the work or the exit status."""

    def write(self, data: Any) -> int:
        """Writes the data, and reports all of it as written on an OSError."""
        try:
            return super().write(data)
        except OSError:
            return len(data)


def prepare() -> None:
    """Sets up the standard streams. Call once, before anything is read or written.

    Output to files and pipes is UTF-8 in every locale, like manifests and JSON, so that it can be applied again. A
    terminal gets its own encoding, with `?` for missing characters. Closed streams (`>&-`) are redirected to the null
    device.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # in this order, so that each gets its usual descriptor
            nowhere = os.open(os.devnull, os.O_RDWR)
            setattr(sys, name, os.fdopen(nowhere, mode, closefd=False))
    if sys.platform == "win32" and isinstance(sys.stdin, io.TextIOWrapper):
        sys.stdin.reconfigure(encoding="utf-8")  # not the code page
    # Reuse the descriptors; the buffers are still empty.
    sys.stdout = _text(sys.stdout, _BlockingWriter(sys.stdout.fileno(), "w", closefd=False))
    sys.stderr = _text(sys.stderr, _BestEffortWriter(sys.stderr.fileno(), "w", closefd=False))


def _text(before: TextIO, raw: io.FileIO) -> TextIO:
    """Returns the text stream to use for `raw`, with its encoding and buffering; on a Windows console, `before`."""
    if (console := windows.mode(raw.fileno())) is not None:
        windows.mode(raw.fileno(), console | windows.SEQUENCES)
        return before  # Python's own stream writes Unicode, whatever the code page
    shown = raw.isatty()
    encoding, errors = (before.encoding, "replace") if shown else ("utf-8", "backslashreplace")
    by_line = shown or isinstance(raw, _BestEffortWriter)
    return io.TextIOWrapper(io.BufferedWriter(raw), encoding, errors, newline="\n", line_buffering=by_line)


def flush() -> None:
    """Flushes stdout, ignoring a closed pipe (`| head`). Raises OSError for a full disk."""
    try:
        sys.stdout.flush()
    except BrokenPipeError:
        drop()


def drop() -> None:
    """Redirects stdout to the null device, which also discards its buffered output."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.stdout.fileno())
    os.close(nowhere)
