"""Helps handlers that use a channel to a node: reads its frames, and relays bytes in both directions."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

from cloudless.aio.waiting import first_done
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.sessions.channels import Channel
from cloudless.errors import InvalidArgument, Unavailable, from_code


async def start_message(stream: Any, method: str) -> Any:
    """Receives the stream's first message and returns its `start` field, or raises an error."""
    first = await stream.receive()
    if first is None or first.WhichOneof("message") != "start":
        raise InvalidArgument(f"the first message of {method} must be `start`", reason="FirstMessageMissing")
    return first.start


async def received(channel: Channel) -> session_pb2.ChannelRequest:
    """Returns the next frame of an open channel. Raises Unavailable (ChannelBroken) if it ended without its last
    frame."""
    frame = await channel.receive()
    if frame is None:
        raise Unavailable(f"node {channel.node_id} ended the channel too early", reason="ChannelBroken")
    return frame


def raise_failure(end: session_pb2.ChannelEnd) -> None:
    """Raises the error that the node ended a channel with, if it did."""
    if end.error_code:
        raise from_code(end.error_code, end.error_message, reason=end.error_reason, remedy=end.error_remedy)


async def frames(channel: Channel) -> AsyncIterator[session_pb2.ChannelRequest]:
    """Yields the frames before the channel's end. Raises the node's error, if it reports one."""
    while (frame := await received(channel)).WhichOneof("frame") != "end":
        yield frame
    raise_failure(frame.end)


@contextlib.asynccontextmanager
async def uploading(upload: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Runs the client's side of a channel for the duration of the block, which runs the node's side. If the channel
    broke because the client's side failed, that failure is raised as the root cause."""
    task = asyncio.create_task(upload)
    try:
        yield
    except Unavailable:
        if task.done() and not task.cancelled():
            await task
        raise
    finally:
        task.cancel()
        await first_done(task)
        if not task.cancelled():
            task.exception()  # mark it as retrieved


async def relay_port(stream: Any, channel: Channel, method: str, response_type: Callable[..., Any]) -> None:
    """Relays a connection to a replica's port between the call and the channel, until both sides have ended."""
    async with channel, uploading(forward_data(stream, channel, method)):
        async for frame in frames(channel):
            kind = frame.WhichOneof("frame")
            if kind == "data":
                await stream.send(response_type(data=frame.data))
            elif kind == "data_end":
                await stream.send(response_type(data_end=True))
            elif kind == "received_bytes":
                await stream.send(response_type(received_bytes=frame.received_bytes))
            elif kind == "ready":
                await stream.send(response_type(connected=True))


async def forward_data(stream: Any, channel: Channel, method: str, *, whole: bool = False) -> None:
    """Forwards bytes until the client ends its side. Closes the channel on an unexpected message. With `whole`, also
    closes it if the stream ends without `data_end`."""
    ended = False
    async for message in stream:
        kind = message.WhichOneof("message")
        if kind == "received_bytes":
            await channel.send(session_pb2.ChannelResponse(received_bytes=message.received_bytes))
        elif kind == "data" and not ended:
            await channel.send(session_pb2.ChannelResponse(data=message.data))
        elif kind == "data_end" and not ended:
            ended = True
            await channel.send(session_pb2.ChannelResponse(data_end=True))
        else:
            await channel.close()
            raise InvalidArgument(f"after `start`, {method} takes `data` and `data_end`", reason="BadMessage")
    if ended:
        return
    if whole:
        await channel.close()
        raise InvalidArgument("the archive ended without `data_end`", reason="ArchiveIncomplete")
    await channel.send(session_pb2.ChannelResponse(data_end=True))
