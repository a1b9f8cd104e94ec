"""Provides channels: byte streams to a node for logs, exec and images, without a listening port on the node.

The coordinator requests a channel over the node's session, with an unguessable id. The node dials back with that id,
and this module joins the two halves. An id is valid for one call, from the node that it was issued to.

A node that is connected to another coordinator is reached through it: `RemoteChannel` on this side, `relay` on the
other.
"""

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import first_done
from cloudless.api.v1 import member_pb2, session_pb2
from cloudless.errors import CloudlessError, FailedPrecondition, PermissionDenied, ResourceExhausted, Unavailable

log = structlog.get_logger(__name__)

OPEN_TIMEOUT_MS = 10_000
CHANNELS_PER_NODE_MAX = 256
_BUFFERED_FRAMES_MAX = 16
_RELAY_GRACE_MS = 2_000  # time for transit, because the other coordinator's error is more useful than a local timeout

OPEN_CHANNELS = Gauge("cloudless_channels_open", "Open channels to nodes.")
CHANNEL_REQUESTS = Counter("cloudless_channel_requests_total", "Channel requests by outcome.", ["kind", "result"])

ChannelStream = MessageStream[session_pb2.ChannelResponse, session_pb2.ChannelRequest]
RelayClientStream = MessageStream[member_pb2.RelayChannelRequest, member_pb2.RelayChannelResponse]
_DRAIN_S = 5.0  # how long the other coordinator has to read the remaining frames
RelayServerStream = MessageStream[member_pb2.RelayChannelResponse, member_pb2.RelayChannelRequest]


class Channel(AbstractAsyncContextManager["Channel"]):
    """Represents an open channel, wherever its node is connected. One task sends and one receives at a time. Use it as
    a context manager, or close it: the node's call lasts until then."""

    node_id: str

    @abstractmethod
    async def send(self, frame: session_pb2.ChannelResponse) -> None:
        """Sends a frame, and returns once the transport took it. Raises Unavailable when the channel is closed or
        broke."""

    @abstractmethod
    async def receive(self) -> session_pb2.ChannelRequest | None:
        """Returns the next frame; None once the node ended the channel gracefully (its last frame was `end`) or `close`
        was called. Raises Unavailable when it broke."""

    @abstractmethod
    async def close(self) -> None:
        """Ends the channel; the node sees the end of the call. Safe to call twice."""

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class NodeChannel(Channel):
    """Implements a channel to a node that is connected to this coordinator. At most 16 of the node's frames are
    buffered, so that a slow reader slows the node down."""

    def __init__(self, node_id: str, stream: ChannelStream, request: session_pb2.OpenChannel) -> None:
        self.node_id = node_id
        self.request = request
        self._stream = stream
        self._frames: asyncio.Queue[session_pb2.ChannelRequest | None] = asyncio.Queue(_BUFFERED_FRAMES_MAX)
        self._failure: CloudlessError | None = None
        self._reader: asyncio.Task[None] | None = None
        self._ended = asyncio.Event()  # nothing more will arrive in _frames

    async def send(self, frame: session_pb2.ChannelResponse) -> None:
        if self._ended.is_set():
            self._raise_failure()
            raise _closed(self.node_id)
        await self._stream.send(frame)

    async def receive(self) -> session_pb2.ChannelRequest | None:
        """Returns the node's next frame; after the last one, raises the channel's failure or returns None."""
        if self._frames.empty():
            if self._ended.is_set():
                self._raise_failure()
                return None
            # Queue.get alone is not enough: the end must wake a reader even if the queue is too full for a marker.
            frame = asyncio.ensure_future(self._frames.get())
            ended = asyncio.ensure_future(self._ended.wait())
            try:
                await first_done(frame, ended)
                if frame.done():
                    return frame.result()
            finally:
                frame.cancel()
                ended.cancel()
            self._raise_failure()
            return None
        return self._frames.get_nowait()

    async def close(self) -> None:
        self.abandon(None)

    def abandon(self, failure: CloudlessError | None) -> None:
        """Ends the channel like `close`, but the reader gets `failure`."""
        self._end(failure)
        if self._reader is not None:
            self._reader.cancel()

    async def run(self) -> None:
        """Moves frames from the stream until either side ends it. The node's call runs this."""
        if self._ended.is_set():
            return
        self._reader = asyncio.ensure_future(self._read())
        OPEN_CHANNELS.inc()
        try:
            await first_done(self._reader)
        finally:
            # This also runs when the call is cancelled, which means that the node has gone.
            OPEN_CHANNELS.dec()
            self.abandon(_broke(self.node_id))
            # A cancelled task references its stack frames, which reference this channel. The call would then count as
            # an open stream of the connection until the garbage collector runs.
            self._reader = None
            await self._stream.close()

    async def _read(self) -> None:
        """Queues the node's frames until its stream ends, then marks the channel as closed or broken."""
        last = ""
        try:
            while (frame := await self._stream.receive()) is not None:
                last = frame.WhichOneof("frame")
                await self._frames.put(frame)
        except Unavailable:
            last = ""
        # A killed client also ends its stream, so only a final `end` frame shows a graceful close.
        self._end(None if last == "end" else _broke(self.node_id))

    def _end(self, failure: CloudlessError | None) -> None:
        """Marks the channel as ended with the optional failure, unless it has already ended."""
        if not self._ended.is_set():
            self._failure = failure
            self._ended.set()

    def _raise_failure(self) -> None:
        """Raises a copy of the channel's failure, and does nothing if it has none."""
        if self._failure is not None:
            raise self._failure.copy()  # a copy, because a raised error would form a reference cycle: see `run`


class RemoteChannel(Channel):
    """Implements a channel to a node that is connected to another coordinator, over one call to that coordinator. It
    buffers nothing: each send waits for the transport."""

    def __init__(self, node_id: str, stream: RelayClientStream) -> None:
        self.node_id = node_id
        self._stream = stream
        self._closed = asyncio.Event()
        self._last = ""

    @classmethod
    async def open(
        cls,
        node_id: str,
        request: session_pb2.OpenChannel,
        stream: RelayClientStream,
        *,
        timeout_ms: int = OPEN_TIMEOUT_MS,
    ) -> RemoteChannel:
        """Opens a channel through another coordinator. Raises that coordinator's error (see `ChannelTable.open`), or
        Unavailable with reason `ChannelNotOpened` if it does not respond."""
        self = cls(node_id, stream)
        try:
            await stream.send(
                member_pb2.RelayChannelRequest(start=member_pb2.RelayStart(node_id=node_id, open=request))
            )
            async with asyncio.timeout((timeout_ms + _RELAY_GRACE_MS) / 1000):
                first = await stream.receive()
            if first is None or not first.opened:
                raise Unavailable(
                    f"the coordinator of node {node_id} did not open the channel", reason="ChannelNotOpened"
                )
        except BaseException as error:
            await stream.close()
            if isinstance(error, TimeoutError):
                raise Unavailable(
                    f"the coordinator of node {node_id} does not answer",
                    reason="ChannelNotOpened",
                    remedy="try again in a moment",
                ) from None
            raise
        return self

    async def send(self, frame: session_pb2.ChannelResponse) -> None:
        """Sends a frame through the relaying coordinator, or raises if the channel is closed."""
        if self._closed.is_set():
            raise _closed(self.node_id)
        await self._stream.send(member_pb2.RelayChannelRequest(frame=frame))

    async def receive(self) -> session_pb2.ChannelRequest | None:
        """Returns the next relayed frame, or None at the end; raises if the relay stops before `end`."""
        if self._closed.is_set():
            return None
        message = asyncio.ensure_future(self._stream.receive())
        closed = asyncio.ensure_future(self._closed.wait())
        try:
            await first_done(message, closed)
            if self._closed.is_set():
                return None
            answer = message.result()
        finally:
            await cancel_all([message, closed])
        if answer is None:
            if self._last != "end":
                raise _broke(self.node_id)
            return None
        self._last = answer.frame.WhichOneof("frame") or ""
        return answer.frame

    async def close(self) -> None:
        if not self._closed.is_set():
            self._closed.set()
            await self._stream.close()


async def relay(channel: Channel, stream: RelayServerStream) -> None:
    """Serves a RemoteChannel: moves frames until either side ends. Each frame is forwarded before the next is read, so
    that the slowest of node, coordinators and client sets the pace."""

    async def to_node() -> None:
        """Forwards the other coordinator's frames to the node, then closes the channel."""
        while (message := await _receive_or_none(stream)) is not None:
            if message.WhichOneof("message") == "frame":
                with contextlib.suppress(CloudlessError):  # the receiving side reports that the channel ended
                    await channel.send(message.frame)
        await channel.close()  # the other coordinator has closed its side, or is gone

    downward = asyncio.ensure_future(to_node())
    try:
        await stream.send(member_pb2.RelayChannelResponse(opened=True))
        while (frame := await channel.receive()) is not None:
            await stream.send(member_pb2.RelayChannelResponse(frame=frame))
        # Let the other coordinator end the call. Ending it here during a write would cause an error there, and discard
        # the unread frames.
        await asyncio.wait((downward,), timeout=_DRAIN_S)
    finally:
        downward.cancel()
        await first_done(downward)
        if not downward.cancelled():
            downward.exception()  # mark it as retrieved; the channel's own error is more informative


async def _receive_or_none(stream: RelayServerStream) -> member_pb2.RelayChannelRequest | None:
    """Returns the stream's next message, or None if the stream has ended or is unavailable."""
    try:
        return await stream.receive()
    except Unavailable:
        return None


class _PendingChannel:
    """Holds a channel that was requested, but that the node has not dialled yet."""

    def __init__(self, node_id: str, request: session_pb2.OpenChannel) -> None:
        self.node_id = node_id
        self.request = request
        self.dialled: asyncio.Future[NodeChannel] = asyncio.get_running_loop().create_future()


class ChannelTable:
    """Holds the channels of every node. `new_id` gives ids that cannot be guessed (128 bits or more)."""

    def __init__(self, new_id: Callable[[], str], *, open_timeout_ms: int = OPEN_TIMEOUT_MS) -> None:
        self._new_id = new_id
        self._open_timeout_ms = open_timeout_ms
        self._wanted: dict[str, _PendingChannel] = {}
        self._open: dict[str, set[NodeChannel]] = {}

    async def open(
        self, node_id: str, request: session_pb2.OpenChannel, ask: Callable[[session_pb2.OpenChannel], None]
    ) -> NodeChannel:
        """Requests a channel and waits until the node dials. `ask` sends the request over the node's session.

        Raises ResourceExhausted (TooManyChannels), Unavailable (ChannelNotOpened), FailedPrecondition
        (NodeNotConnected) if the session ends meanwhile, and the errors of `ask`.
        """
        pending = sum(wanted.node_id == node_id for wanted in self._wanted.values())
        if len(self._open.get(node_id, ())) + pending >= CHANNELS_PER_NODE_MAX:
            raise ResourceExhausted(
                f"node {node_id} has {CHANNELS_PER_NODE_MAX} open channels",
                reason="TooManyChannels",
                remedy="close some log or exec sessions",
            )
        kind = request.WhichOneof("open") or "unknown"
        channel_id = self._new_id()
        message = session_pb2.OpenChannel()
        message.CopyFrom(request)
        message.channel_id = channel_id
        wanted = self._wanted[channel_id] = _PendingChannel(node_id, message)
        result = "failed"
        try:
            ask(message)
            async with asyncio.timeout(self._open_timeout_ms / 1000):
                channel = await wanted.dialled
            result = "opened"
            return channel
        except TimeoutError:
            raise Unavailable(
                f"node {node_id} did not open the channel within {self._open_timeout_ms // 1000} s",
                reason="ChannelNotOpened",
                remedy="try again, and check whether the node is overloaded",
            ) from None
        except asyncio.CancelledError:
            if wanted.dialled.done() and not wanted.dialled.cancelled() and wanted.dialled.exception() is None:
                await wanted.dialled.result().close()
            raise
        finally:
            self._wanted.pop(channel_id, None)
            CHANNEL_REQUESTS.labels(kind, result).inc()

    async def accept(self, node_id: str, stream: ChannelStream) -> None:
        """Serves one call of a node: reads the id, joins the two halves, and returns when the channel ends. Raises
        PermissionDenied with reason `ChannelUnknown` if the id was not issued to this node, or is already used."""
        try:
            async with asyncio.timeout(self._open_timeout_ms / 1000):
                first = await stream.receive()
        except TimeoutError:
            first = None
        channel_id = first.channel_id if first is not None and first.WhichOneof("frame") == "channel_id" else ""
        wanted = self._wanted.get(channel_id)
        if wanted is None or wanted.node_id != node_id or wanted.dialled.done():
            log.warning("channel.refused", node=node_id)
            raise PermissionDenied("no such channel was requested from this node", reason="ChannelUnknown")
        channel = NodeChannel(node_id, stream, wanted.request)
        of_node = self._open.setdefault(node_id, set())
        of_node.add(channel)
        wanted.dialled.set_result(channel)
        try:
            await channel.run()
        finally:
            of_node.discard(channel)
            if not of_node:
                self._open.pop(node_id, None)

    def requests(self, node_id: str) -> list[session_pb2.OpenChannel]:
        """Returns the requests of a node's open channels."""
        return [channel.request for channel in self._open.get(node_id, ())]

    def session_ended(self, node_id: str) -> None:
        """Fails the node's pending channel requests. Open channels continue, because they are separate calls."""
        for wanted in self._wanted.values():
            if wanted.node_id == node_id and not wanted.dialled.done():
                wanted.dialled.set_exception(not_connected(node_id))

    def end_all(self, node_id: str | None = None) -> None:
        """Breaks the open channels of one node, or of all nodes."""
        for name in [node_id] if node_id is not None else list(self._open):
            for channel in list(self._open.get(name, ())):
                channel.abandon(_broke(name))
            self.session_ended(name)


def not_connected(node_id: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"node {node_id} is not connected",
        reason="NodeNotConnected",
        remedy=f"see `cloudlessctl describe node {node_id}`, and try again when it is back",
    )


def _closed(node_id: str) -> Unavailable:
    return Unavailable(f"the channel to node {node_id} is closed", reason="ChannelClosed")


def _broke(node_id: str) -> Unavailable:
    return Unavailable(f"the channel to node {node_id} broke", reason="ChannelBroken")
