"""Reads the output of an exec ahead of its receiver, up to a limit."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Final

from cloudless.aio.tasks import cancel_all

_CHUNKS_MAX: Final = 16  # of at most 64 KiB
_REST_BYTES_MAX: Final = 4 * 2**20  # more than the pipes of a process can hold


class ExecOutput:
    """Buffers an exec's output. `sources`: a function that reads a stream's next chunk, by whether the stream is
    stderr."""

    def __init__(self, sources: Mapping[bool, Callable[[], Awaitable[bytes]]]) -> None:
        self._chunks: asyncio.Queue[tuple[bool, bytes] | None] = asyncio.Queue()
        self._room = asyncio.Event()
        self._rest_bytes = 0
        self._open = len(sources)
        self._pumps = [asyncio.ensure_future(self._pump(*source)) for source in sources.items()]

    async def chunks(self) -> AsyncIterator[tuple[bool, bytes]]:
        """Yields (is_stderr, data) pairs until all streams have closed."""
        while (chunk := await self._chunks.get()) is not None:
            self._room.set()
            yield chunk
        self._chunks.put_nowait(None)  # so that a later iteration ends too

    def read_the_rest(self) -> None:
        """Empties the pipes of a process that has ended, without waiting for the receiver."""
        self._rest_bytes = _REST_BYTES_MAX
        self._room.set()

    async def close(self) -> None:
        """Stops reading, and signals the end of the output to the receiver."""
        await cancel_all(self._pumps)
        self._chunks.put_nowait(None)

    async def _pump(self, is_stderr: bool, read: Callable[[], Awaitable[bytes]]) -> None:
        """Reads one stream into the queue, pausing while it is full, and marks the end after the last."""
        while data := await read():
            while self._chunks.qsize() >= _CHUNKS_MAX and self._rest_bytes <= 0:
                self._room.clear()
                await self._room.wait()
            self._rest_bytes -= len(data)
            self._chunks.put_nowait((is_stderr, data))
        self._open -= 1
        if not self._open:
            self._chunks.put_nowait(None)
