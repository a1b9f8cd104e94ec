"""Sends and receives the frames of one channel.

A channel can end in three ways: the peer disconnected, the stream broke, or the operation failed. Only the last is
reported to the peer.
"""

import asyncio
from collections.abc import Awaitable

from cloudless.aio.flow import WINDOW_BYTES
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import first_done
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, Unavailable

type Stream = MessageStream[pb.ChannelRequest, pb.ChannelResponse]


class PeerDisconnected(Exception):
    """The other side ended the stream before the work was done."""


class StreamBroken(Exception):
    """The stream broke. Distinct from an Unavailable that the runtime raised."""

    def __init__(self, error: Unavailable) -> None:
        super().__init__(str(error))
        self.error = error


async def send(stream: Stream, message: pb.ChannelRequest) -> None:
    """Sends a frame, and raises StreamBroken if the stream fails."""
    try:
        await stream.send(message)
    except CloudlessError as error:
        raise StreamBroken(Unavailable(error.message, reason=error.reason, remedy=error.remedy)) from None


async def receive(stream: Stream) -> pb.ChannelResponse:
    """Returns the next frame; raises PeerDisconnected at the end and StreamBroken on a failure."""
    try:
        message = await stream.receive()
    except CloudlessError as error:
        raise StreamBroken(Unavailable(error.message, reason=error.reason, remedy=error.remedy)) from None
    if message is None:
        raise PeerDisconnected
    return message


class Window:
    """Limits the unacknowledged bytes of a sender. It is an asyncio version of `cloudless.aio.flow.Window`."""

    def __init__(self) -> None:
        self._sent = 0
        self._acknowledged = 0
        self._changed = asyncio.Event()

    async def take(self, count: int) -> None:
        """Waits until `count` bytes may be sent."""
        while self._sent - self._acknowledged >= WINDOW_BYTES:
            self._changed.clear()
            await self._changed.wait()
        self._sent += count

    def acknowledge(self, total: int) -> None:
        """Records the total bytes that the peer has received, and wakes the sender."""
        self._acknowledged = max(self._acknowledged, min(total, self._sent))
        self._changed.set()


async def until_disconnected(work: Awaitable[None], stream: Stream, window: Window | None = None) -> None:
    """Runs `work`, and cancels it when the peer ends the stream. The peer sends only acknowledgements for `window`."""

    async def listen() -> None:
        """Applies the peer's acknowledgements to the window until the stream ends, and then raises."""
        while True:
            message = await receive(stream)
            if window is not None and message.WhichOneof("frame") == "received_bytes":
                window.acknowledge(message.received_bytes)

    working, listening = asyncio.ensure_future(work), asyncio.ensure_future(listen())
    try:
        await first_done(working, listening)
        (working if working.done() else listening).result()
    finally:
        await cancel_all([working, listening])
        # Break the reference cycle task -> error -> this frame, which would keep the stream alive until the garbage
        # collector runs.
        del working, listening
