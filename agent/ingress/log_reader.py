"""Reads the lines of one ingress from the access log, for `cloudlessctl logs`."""

import asyncio
import contextlib
import os
import re
from collections import deque
from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO, Final

from cloudless.agent.ingress.access_log import FILE, ROTATED_FILE
from cloudless.api.v1.session_pb2 import AccessLogOpen

_PIECE_BYTES: Final = 256 * 2**10
_POLL_INTERVAL_S: Final = 0.2
_TAIL_LINES_MAX: Final = 100_000


async def read(directory: Path, asked: AccessLogOpen) -> AsyncGenerator[bytes]:
    """Yields the ingress's whole lines, each with a timestamp as in the logs of containers."""
    own = re.escape(f"{asked.namespace}:{asked.ingress}:".encode())
    pattern = re.compile(rb"^(\S{23})\S* (\S+ %s.*\n)" % own, re.MULTILINE)
    since = f"{datetime.fromtimestamp(asked.since_ms / 1000, UTC):%Y-%m-%dT%H:%M:%S.%f}"[:23].encode()
    with contextlib.closing(_Cursor(directory)) as cursor:

        def more() -> list[bytes] | None:
            """Returns the matching lines of the next piece, or None at the end of the log."""
            piece = cursor.piece()
            return [b"%sZ %s" % line for line in pattern.findall(piece) if line[0] >= since] if piece else None

        if asked.tail_lines >= 0:
            last: deque[bytes] = deque(maxlen=min(asked.tail_lines, _TAIL_LINES_MAX))
            while (lines := await asyncio.to_thread(more)) is not None:
                last.extend(lines)
            while last:
                yield b"".join(last.popleft() for _ in range(min(len(last), 100)))
        while (lines := await asyncio.to_thread(more)) is not None or asked.follow:
            if lines:
                yield b"".join(lines)
            elif lines is None:
                await asyncio.sleep(_POLL_INTERVAL_S)


class _Cursor:
    """Reads the rotated log file, then the current file, then each later file."""

    def __init__(self, directory: Path) -> None:
        self._paths = directory / ROTATED_FILE, directory / FILE
        self._file: BinaryIO | None = None
        self._rest = b""

    def piece(self) -> bytes:
        """Reads the next whole lines; empty at the end. Blocks."""
        while True:
            following = self._following()  # looked up first, so that the last read misses no appended line
            data = b"" if self._file is None else self._file.read(_PIECE_BYTES)
            if data:
                whole, newline, self._rest = (self._rest + data).rpartition(b"\n")
                if newline:
                    return whole + newline
            elif following is None:
                return b""
            else:
                with contextlib.suppress(FileNotFoundError):
                    file, self._file = self._file, following.open("rb")
                    if file is not None:
                        file.close()

    def _following(self) -> Path | None:
        """Returns the file to read after the open one, or None if there is none."""
        found = None
        for path in reversed(self._paths):
            with contextlib.suppress(FileNotFoundError):
                status = path.stat()
                if self._file is not None and os.path.samestat(status, os.fstat(self._file.fileno())):
                    break
                found = path
        return found

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
