"""Pulls a file over a channel. The channel shares its connection with the heartbeats, so the node asks only for as
many bytes as its link delivers in half a second; a fixed window would queue for minutes on a slow link."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any, Final, Protocol

from cloudless.agent.channels.frames import Stream, receive, send
from cloudless.aio.flow import WINDOW_BYTES
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import InvalidArgument, Unavailable

QUEUE_S: Final = 0.5
WINDOW_BYTES_MIN: Final = 32 * 2**10
_RANGES_PER_WINDOW: Final = 4
_STALL_S: Final = 60.0


class Download(Protocol):
    """A file of which `offset` bytes have arrived. `file` has its `name` and `size_bytes`."""

    offset: int

    @property
    def file(self) -> Any: ...
    def append(self, data: bytes) -> None: ...


class Pace:
    """The number of bytes that may be under way. Pure."""

    def __init__(self) -> None:
        self.window_bytes = WINDOW_BYTES_MIN
        self._arrivals: deque[tuple[float, int]] = deque()
        self._recent_bytes = 0

    def arrived(self, count: int, *, now_s: float) -> None:
        self._arrivals.append((now_s, count))
        self._recent_bytes += count
        while self._arrivals[0][0] < now_s - QUEUE_S:
            self._recent_bytes -= self._arrivals.popleft()[1]
        self.window_bytes = min(max(self._recent_bytes, WINDOW_BYTES_MIN), WINDOW_BYTES)


async def pull(download: Download, stream: Stream) -> None:
    """Receives the missing bytes. Raises Unavailable (TransferStalled), InvalidArgument or OSError."""
    pace, asked, size_bytes = Pace(), download.offset, download.file.size_bytes
    while download.offset < size_bytes:
        while asked < size_bytes and asked - download.offset < pace.window_bytes:
            length = min(pace.window_bytes // _RANGES_PER_WINDOW, size_bytes - asked)
            wanted = pb.BundleRange(name=download.file.name, offset=asked, length=length)
            await send(stream, pb.ChannelRequest(wanted=wanted))
            asked += length
        try:
            async with asyncio.timeout(_STALL_S):
                data = (await receive(stream)).data
        except TimeoutError:
            raise Unavailable(f"no part of the file arrived for {_STALL_S:.0f} s", reason="TransferStalled") from None
        if not 0 < len(data) <= asked - download.offset:
            raise InvalidArgument("unexpected frame: expected a requested part of the file", reason="UnexpectedFrame")
        pace.arrived(len(data), now_s=asyncio.get_running_loop().time())
        await asyncio.to_thread(download.append, data)
