"""Opens the channels that a coordinator requests, and reports how each has ended.

The agent dials each channel itself, alongside its session, so a node needs no open port. Every channel ends with a
ChannelEnd that carries the result, unless the peer disconnected.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

import structlog
from opentelemetry import trace

from cloudless.agent import metrics
from cloudless.agent.channels.frames import PeerDisconnected, Stream, StreamBroken
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, Internal, ResourceExhausted, Unavailable
from cloudless.observe import tracing

log = structlog.get_logger(__name__)
_tracer = trace.get_tracer("cloudless.agent")

type SessionStream = MessageStream[pb.ConnectRequest, pb.ConnectResponse]

CHANNELS_AT_ONCE: Final = 128


@dataclass(eq=False)
class ChannelDispatcher:
    """Serves each requested channel in a background task. `dial` opens a channel's stream on the connection of the
    session that requested it. `operate` does the work of a channel of the given kind, and returns the exit code of an
    exec."""

    dial: Callable[[SessionStream], Awaitable[Stream]]
    operate: Callable[[str, pb.OpenChannel, Stream], Awaitable[int | None]]

    def __post_init__(self) -> None:
        self._tasks = TaskSet()

    def open(self, order: pb.OpenChannel, session: SessionStream) -> None:
        """Serves one channel in the background. Returns at once."""
        self._tasks.spawn(self._serve(order, session))

    async def close(self) -> None:
        await cancel_all(self._tasks)

    async def _serve(self, order: pb.OpenChannel, session: SessionStream) -> None:
        """Dials the channel, runs the requested operation, and sends how it ended."""
        kind = order.WhichOneof("open") or "unknown"
        try:
            stream = await self.dial(session)
        except (CloudlessError, OSError) as error:
            log.warning("channel.dial_failed", kind=kind, cause=str(error))
            return
        try:
            with tracing.span(_tracer, f"channel.{kind}"), metrics.CHANNELS.labels(kind).track_inprogress():
                await stream.send(pb.ChannelRequest(channel_id=order.channel_id))
                await stream.send(pb.ChannelRequest(end=await self._run(kind, order, stream)))
        except CloudlessError as error:  # also the refusal of a channel that the coordinator no longer waits for
            log.info("channel.broken", kind=kind, cause=str(error))
        finally:
            await stream.close()

    async def _run(self, kind: str, order: pb.OpenChannel, stream: Stream) -> pb.ChannelEnd:
        """Runs the channel's operation. A failure becomes the returned ChannelEnd; a broken stream is raised."""
        try:
            if len(self._tasks) > CHANNELS_AT_ONCE:
                raise ResourceExhausted(
                    f"this node is at its limit of {CHANNELS_AT_ONCE} open channels", reason="TooManyChannels"
                )
            return pb.ChannelEnd(exit_code=await self.operate(kind, order, stream))
        except PeerDisconnected:
            raise Unavailable("the peer disconnected", reason="HungUp") from None
        except StreamBroken as broken:
            raise broken.error from None
        except CloudlessError as error:
            return pb.ChannelEnd(
                error_code=error.code,
                error_message=error.message,
                error_reason=error.reason,
                error_remedy=error.remedy,
            )
        except OSError as error:
            return pb.ChannelEnd(error_code=Internal.code, error_message=str(error))
