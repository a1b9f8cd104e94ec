"""Carries the stream between the two nodes of a volume's round through a coordinator, to and from a worker's socket."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Final

from cloudless.agent.channels import port_forward
from cloudless.agent.channels.frames import PeerDisconnected, Stream, StreamBroken, send
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, Unavailable

type Relay = Callable[[], MessageStream[pb.ReachVolumeCopyRequest, pb.ReachVolumeCopyResponse]]
type Admit = Callable[[str, int, socket.socket], Awaitable[None]]
type _End = tuple[asyncio.StreamReader, asyncio.StreamWriter]

_CONNECT_S: Final = 25.0
_LAST_BYTES_S: Final = 2.0


@contextlib.asynccontextmanager
async def dial(relay: Relay, task_id: str) -> AsyncIterator[socket.socket]:
    """Connects the source to the target through a coordinator, and yields the worker's socket. Raises
    CloudlessError."""
    async with contextlib.AsyncExitStack() as stack:
        stream = relay()
        stack.push_async_callback(stream.close)
        answer = None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_CONNECT_S):
                await stream.send(pb.ReachVolumeCopyRequest(start=pb.ReachVolumeCopyStart(task_id=task_id)))
                answer = await stream.receive()
        if answer is None or not answer.connected:
            raise Unavailable("the coordinator did not connect the nodes", reason="Unreachable")
        theirs, ours = await stack.enter_async_context(_pair())
        stack.enter_context(theirs)
        joining = asyncio.ensure_future(_join(stream, ours, pb.ReachVolumeCopyRequest))
        stack.push_async_callback(cancel_all, [joining])
        yield theirs
        theirs.close()
        await asyncio.wait([joining], timeout=_LAST_BYTES_S)


async def serve(admit: Admit, asked: pb.VolumeRoundOpen, stream: Stream) -> None:
    """Relays the channel to the worker that `admit` gives the round on the target. Raises CloudlessError, and the
    channel's errors."""
    async with _pair() as (theirs, ours):
        try:
            await admit(asked.volume_uid, asked.round, theirs)
        except BaseException:
            theirs.close()
            raise
        await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
        await _join(stream, ours, pb.ChannelRequest)


@contextlib.asynccontextmanager
async def _pair() -> AsyncIterator[tuple[socket.socket, _End]]:
    """Yields a socket pair: the worker's socket, which the caller closes, and the agent's end. Only its transport may
    close the latter: the event loop would otherwise go on watching a descriptor whose number is used again."""
    ours, theirs = socket.socketpair()
    reader, writer = await asyncio.open_unix_connection(sock=ours, limit=2**18)
    with contextlib.closing(writer):
        yield theirs, (reader, writer)


async def _join(stream: MessageStream[Any, Any], ours: _End, frame: Callable[..., Any]) -> None:
    """Relays between the stream and the socket. A failure only closes the socket: the worker knows whether it still
    needs the stream."""
    with contextlib.closing(ours[1]), contextlib.suppress(OSError, CloudlessError, PeerDisconnected, StreamBroken):
        await port_forward.join(stream, *ours, frame=frame)
