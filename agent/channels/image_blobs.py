"""Serves local image blobs to other nodes, when the owner's terms, the link and the power source allow it.

The coordinator sends the request over a channel, after it has authorized the other node for the image. Sending is
flow-controlled, so a slow receiver occupies only its own slot.
"""

import contextlib
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.agent import metrics
from cloudless.agent.channels.frames import Stream, Window, send, until_disconnected
from cloudless.agent.core.owner import Verdict
from cloudless.agent.runtime_api import ImageBlob, Runtime
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import FailedPrecondition, InvalidArgument, ResourceExhausted

log = structlog.get_logger(__name__)

NOT_SERVING: Final = "NotServing"
BUSY: Final = "NeighbourBusy"
_FRAME_BYTES: Final = 256 * 1024


def why_not_serving(*, neighbours: bool, metered: bool, power_source: str, verdict: Verdict) -> str:
    """Returns why this node serves no images to other nodes now, or "" if it does. `neighbours` is the setting of that
    name, `power_source` is mains, battery or unknown, and `verdict` is the result of the owner's terms."""
    if not neighbours:
        return "registries.neighbours is off"
    if metered:
        return "its link is metered"
    if power_source != "mains":
        return "it is not on mains power"
    return "" if verdict.accepting else verdict.message


class BlobServer:
    """Serves a limited number of blobs at once. Event loop only. `why_not_serving` returns why this node serves nothing
    now, or "" if it does."""

    def __init__(self, runtime: Runtime, *, at_once: int, why_not_serving: Callable[[], str]) -> None:
        self._runtime = runtime
        self._at_once = at_once
        self._why_not_serving = why_not_serving
        self._serving = 0

    async def serve(self, asked: pb.ServeBlobOpen, stream: Stream) -> None:
        """Sends `ready`, then the blob. Raises FailedPrecondition (`NotServing`), ResourceExhausted (`NeighbourBusy`),
        NotFound (`BlobNotFound`), and the channel's errors."""
        if asked.offset < 0:
            raise InvalidArgument("the offset must not be negative", reason="BadOffset")
        if why := self._why_not_serving():
            raise FailedPrecondition(f"this node does not serve images to other nodes: {why}", reason=NOT_SERVING)
        blob = await self._runtime.image_blob(asked.repository, asked.digest)
        if self._serving >= self._at_once:
            raise ResourceExhausted(f"this node is already serving {self._serving} other nodes", reason=BUSY)
        self._serving += 1
        try:
            window = Window()
            await until_disconnected(self._send(blob, asked, stream, window), stream, window)
        finally:
            self._serving -= 1

    async def _send(self, blob: ImageBlob, asked: pb.ServeBlobOpen, stream: Stream, window: Window) -> None:
        """Sends the blob's size, and then its data from the offset under flow control."""
        await send(stream, pb.ChannelRequest(ready=pb.ChannelReady(blob_bytes=blob.size_bytes)))
        sent = 0
        if asked.offset < blob.size_bytes:
            async with contextlib.aclosing(blob.read(asked.offset)) as pieces:
                async for piece in pieces:
                    for start in range(0, len(piece), _FRAME_BYTES):
                        data = piece[start : start + _FRAME_BYTES]
                        await window.take(len(data))
                        await send(stream, pb.ChannelRequest(data=data))
                        sent += len(data)
                        metrics.IMAGE_SERVED_BYTES.inc(len(data))
        await send(stream, pb.ChannelRequest(data_end=True))
        log.info("image.blob_served", image=asked.repository, blob=asked.digest, bytes=sent)
