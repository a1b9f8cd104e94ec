"""Pulls a file over a channel. The channel shares its connection with the heartbeats, so the node asks only for as
many bytes as its link delivers in half a second; a fixed window would queue for minutes on a slow link."""

import asyncio
from collections.abc import Callable
from typing import Any, Final, Protocol

from cloudless.agent.channels.frames import Stream, receive, send
from cloudless.aio.flow import Pace
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import InvalidArgument, Unavailable

_RANGES_PER_WINDOW: Final = 4
_STALL_S: Final = 60.0


class Download(Protocol):
    """Describes a file of which `offset` bytes have arrived. `file` has its `name` and `size_bytes`."""

    offset: int

    @property
    def file(self) -> Any: ...
    def append(self, data: bytes) -> None: ...


async def pull(
    download: Download, stream: Stream, locate: Callable[[int, int], tuple[int, int]] = lambda *same: same
) -> None:
    """Receives the missing bytes. `locate` maps their offset and length to a range of the sender's file, which may be
    shorter. Raises Unavailable (TransferStalled), InvalidArgument or OSError."""
    pace, asked, size_bytes = Pace(), download.offset, download.file.size_bytes
    while download.offset < size_bytes:
        while asked < size_bytes and asked - download.offset < pace.window_bytes:
            offset, length = locate(asked, min(pace.window_bytes // _RANGES_PER_WINDOW, size_bytes - asked))
            wanted = pb.BundleRange(name=download.file.name, offset=offset, length=length)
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
