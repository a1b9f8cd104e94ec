"""Reads the standard output and error of an item while it runs. It masks whole lines, so no read splits a secret."""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator, Callable
from pathlib import Path
from typing import Final

from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.shared_files import entered, regular
from cloudless.batch.core import batches
from cloudless.host.files import opened
from cloudless.observe.replica_text import ReplicaMask

_POLL_S: Final = 0.2
_READ_BYTES: Final = 64 * 2**10
_HELD_BYTES: Final = 16 * 2**10  # of a line that is too long to wait for; a secret may begin there
_TAIL_BYTES_MAX: Final = 2**20


class _Stream:
    """Reads an item's stdout or stderr. The file stays open, as the item's directory is removed soon after its end."""

    def __init__(self, path: Path, item: str, name: str, mask: ReplicaMask, tail_lines: int) -> None:
        self._path, self._item, self._name, self._mask, self._tail_lines = path, item, name, mask, tail_lines
        self._file: int | None = None
        self._position, self._pending = 0, b""

    def close(self) -> None:
        if self._file is not None:
            os.close(self._file)

    def size_bytes(self) -> int:
        """Opens the file if necessary, and returns its size, which is 0 until the item has started. Blocks."""
        if self._file is None:
            with (
                contextlib.suppress(OSError),
                opened(self._path, os.O_RDONLY | os.O_DIRECTORY) as root,
                entered(root, self._item) as item,
                regular(item, self._name) as file,
            ):
                self._file = os.dup(file)
                self._position = _start_of_tail(file, self._tail_lines) if self._tail_lines else 0
        return 0 if self._file is None else os.fstat(self._file).st_size

    def read(self, size_bytes: int) -> bytes | None:
        """Returns the next masked lines, ended by LF or CR, within the first `size_bytes`, or None at that end.
        Blocks."""
        if self._file is None or self._position >= size_bytes:
            return None
        if not (data := os.pread(self._file, min(_READ_BYTES, size_bytes - self._position), self._position)):
            return None
        self._position += len(data)
        data = self._pending + data
        end = max(data.rfind(b"\n"), data.rfind(b"\r")) + 1
        if len(data) - end > _READ_BYTES:
            data = self._masked(data)
            end = max(0, len(data) - _HELD_BYTES)
        self._pending = data[end:]
        return self._masked(data[:end])

    def rest(self) -> bytes:
        """Returns the unfinished last line, masked and with a newline, or no bytes."""
        return self._masked(self._pending) + b"\n" if self._pending else b""

    def _masked(self, data: bytes) -> bytes:
        """Returns the bytes with their secrets masked, and with the same lines."""
        text = self._mask.output(data.decode(errors="surrogateescape"), keep_lines=True)
        return text.encode(errors="surrogateescape")


def _start_of_tail(file: int, lines: int) -> int:
    """Returns the offset at which the file's last `lines` whole lines start, within a byte limit."""
    size_bytes = os.fstat(file).st_size
    start = max(0, size_bytes - _TAIL_BYTES_MAX)
    data = os.pread(file, size_bytes - start, start)
    whole = data.splitlines(keepends=True)[1 if start else 0 :]
    return start + len(data) - sum(map(len, whole[-lines:]))


async def chunks(
    path: Path, item: str, mask: ReplicaMask, *, tail_lines: int, goes_on: Callable[[], bool]
) -> AsyncGenerator[bytes]:
    """Yields the output of `item` in the batch's directory `path`, and more while `goes_on`. `tail_lines` 0: all."""
    streams = [_Stream(path, item, name, mask, max(0, tail_lines)) for name in (batches.STDOUT, batches.STDERR)]
    try:
        while True:
            is_last = not goes_on()
            for stream in streams:
                size_bytes = await blocking(stream.size_bytes)
                while (data := await blocking(stream.read, size_bytes)) is not None:
                    if data:
                        yield data
                if is_last and (data := stream.rest()):
                    yield data
            if is_last:
                return
            await asyncio.sleep(_POLL_S)
    finally:
        for stream in streams:
            stream.close()
