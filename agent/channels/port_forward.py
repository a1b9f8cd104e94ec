"""Connects a channel to a replica's TCP port.

Each side closes its own direction (`data_end`), like a TCP half-close. Nothing is buffered: data is read from one side
only after the other has accepted the previous data.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.channels.frames import Stream, Window, receive, send
from cloudless.aio.flow import WINDOW_BYTES, Receipts
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.containers.loopback import listening_port
from cloudless.errors import FailedPrecondition, InvalidArgument

CONNECT_TIMEOUT_S: Final = 10.0
_FRAME_BYTES: Final = 128 * 1024
_PORT_MAX: Final = 65_535
_EXCESS_BYTES: Final = 4 * 2**20  # the data in flight may exceed the window by one message


async def forward(stream: Stream, *, replica_id: str, address: str, port: int) -> None:
    """Connects, sends `ready`, and returns when both directions have ended. Raises InvalidArgument for an invalid port,
    FailedPrecondition (`PortRefused`, `PortUnreachable`, `ConnectionReset`, `ReplicaNotRunning`), and the channel's
    errors."""
    if not 0 < port <= _PORT_MAX:
        raise InvalidArgument(f"the port must be between 1 and {_PORT_MAX}, not {port}", reason="BadPort")
    reader, writer = await _connect(replica_id, address, port)
    try:
        await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
        await join(stream, reader, writer)
        writer.close()
    except ConnectionError as error:
        raise FailedPrecondition(
            f"replica {replica_id} broke the connection to port {port}: {error.strerror or error}",
            reason="ConnectionReset",
        ) from None
    finally:
        if not writer.is_closing():
            writer.transport.abort()  # reset, so that the replica does not see a graceful close
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def join(
    stream: MessageStream[Any, Any],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    *,
    frame: Callable[..., Any] = pb.ChannelRequest,
) -> None:
    """Relays both directions between a stream and a connection until both have ended. `frame` builds the stream's
    messages. Raises ConnectionError for the connection, PeerDisconnected or StreamBroken for the stream."""
    relay = _Relay(stream, reader, writer, frame)
    upward, downward, receipts = (
        asyncio.ensure_future(work()) for work in (relay.to_channel, relay.to_connection, relay.acknowledge)
    )
    halves = asyncio.ensure_future(_await_both_ends(upward, relay.other_ended))
    tasks = (upward, downward, receipts, halves)
    try:
        await asyncio.wait((halves, downward, receipts), return_when=asyncio.FIRST_COMPLETED)
        # The peer may disconnect as soon as both directions have ended; that is not a failure.
        if not (relay.other_ended.is_set() and upward.done()):
            next(task for task in (downward, receipts, halves) if task.done()).result()
        upward.result()
        await writer.drain()
    finally:
        await cancel_all(tasks)


async def _await_both_ends(upward: asyncio.Future[None], other_ended: asyncio.Event) -> None:
    """Waits until both directions of the connection have ended."""
    await upward
    await other_ended.wait()


async def _connect(replica_id: str, address: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Opens a TCP connection to the replica's port, or raises FailedPrecondition with the cause."""
    if not address:
        raise FailedPrecondition(
            f"replica {replica_id} has no address yet",
            reason="ReplicaNotRunning",
            remedy=f"see `cloudlessctl describe replica {replica_id}`",
        )
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            return await asyncio.open_connection(address, listening_port(address, port), limit=_FRAME_BYTES)
    except ConnectionRefusedError:
        raise FailedPrecondition(
            f"nothing listens on port {port} of replica {replica_id} ({address})",
            reason="PortRefused",
            remedy="the program must listen on that address or on 0.0.0.0, not only on the container's loopback",
        ) from None
    except (TimeoutError, OSError) as error:
        cause = f"no response within {CONNECT_TIMEOUT_S:g} s" if isinstance(error, TimeoutError) else str(error)
        raise FailedPrecondition(
            f"cannot reach port {port} of replica {replica_id} ({address}): {cause}", reason="PortUnreachable"
        ) from None


@dataclass(eq=False)
class _Relay:
    """Relays the two directions of one connection independently. The client's data is accepted immediately, so it never
    blocks the client's acknowledgements. The client is at most one window ahead of the replica."""

    stream: MessageStream[Any, Any]
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    frame: Callable[..., Any]

    def __post_init__(self) -> None:
        self.other_ended = asyncio.Event()
        self._window = Window()
        self._sending = asyncio.Lock()  # data and acknowledgements share the stream
        self._receipts = Receipts()
        self._received = 0
        self._taken = 0  # received bytes that the replica has consumed
        self._came = asyncio.Event()

    async def to_channel(self) -> None:
        """Sends the connection's data over the channel as the window allows, and then `data_end`."""
        while data := await self.reader.read(_FRAME_BYTES):
            await self._window.take(len(data))
            await self._send(self.frame(data=data))
        await self._send(self.frame(data_end=True))

    async def to_connection(self) -> None:
        """Writes the client's data to the connection, and applies its acknowledgements. Ends only by raising, because a
        disconnect must be detected even after the client's last byte."""
        while True:
            message = await receive(self.stream)
            kind = message.WhichOneof("frame")
            if kind == "received_bytes":
                self._window.acknowledge(message.received_bytes)
            elif kind == "data" and not self.other_ended.is_set():
                self._received += len(message.data)
                if self._received - self._taken > WINDOW_BYTES + _EXCESS_BYTES:
                    raise InvalidArgument(
                        "the peer sent more data than the flow-control window allows", reason="WindowExceeded"
                    )
                self.writer.write(message.data)
                self._came.set()
            elif kind == "data_end":
                if not self.other_ended.is_set() and self.writer.can_write_eof():
                    self.writer.write_eof()
                self.other_ended.set()
            else:
                raise InvalidArgument("unexpected frame: expected connection data", reason="UnexpectedFrame")

    async def acknowledge(self) -> None:
        """Acknowledges to the client the bytes that the replica has consumed. Ends only by raising."""
        while True:
            await self._came.wait()
            self._came.clear()
            received = self._received
            await self.writer.drain()
            new, self._taken = received - self._taken, received
            if total := self._receipts.add(new):
                await self._send(self.frame(received_bytes=total))

    async def _send(self, message: Any) -> None:
        async with self._sending:
            await send(self.stream, message)
