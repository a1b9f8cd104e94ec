"""Passes a coordinator's `ChunkCall` to the storage process, and returns its answer."""

from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.agent.channels.frames import Stream, receive, send, until_disconnected
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import InvalidArgument

_REQUEST_BYTES_MAX: Final = 2 * 2**20
_FRAME_BYTES: Final = 256 * 1024


async def serve(call: Callable[[bytes], Awaitable[bytes]], stream: Stream) -> None:
    """Reads a request from the stream, passes it to `call`, and sends the answer back in frames."""
    request = b""
    while not (frame := await receive(stream)).data_end:
        if len(request := request + frame.data) > _REQUEST_BYTES_MAX:
            raise InvalidArgument("the chunk is too large", reason="BadMessage")

    async def answer() -> None:
        """Makes the call to the storage process, and sends its answer in frames."""
        data = await call(request)
        for start in range(0, len(data), _FRAME_BYTES):
            await send(stream, pb.ChannelRequest(data=data[start : start + _FRAME_BYTES]))

    await until_disconnected(answer(), stream)
