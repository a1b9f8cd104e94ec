"""ImageService: imports, lists, pulls and prunes the images on a node."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

import structlog

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.rpc import listing
from cloudless.coordinator.rpc.access import CLUSTER_OPERATOR, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import NODES
from cloudless.coordinator.rpc.method import READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.channels import (
    frames,
    start_message,
    uploading,
)
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.channels import Channel
from cloudless.errors import CloudlessError, InvalidArgument, ResourceExhausted

PROGRESS_BYTES: Final = 4 * 2**20
IMAGES_MAX: Final = 5000  # maximum images in one node's response

ImportStream = GrpcMessageStream[pb.ImportImageResponse, pb.ImportImageRequest]

log = structlog.get_logger(__name__)


class Images(BaseHandlers):
    async def ImportImage(self, stream: ImportStream, context: Any) -> None:
        start = await start_message(stream, "ImportImage")
        node = listing.exact(NODES, self._backend.state, required(start.node_id, "node_id"))
        await import_image(self._backend, stream, node.id, start.reference, pb.ImportImageResponse)

    async def ListImages(self, request: pb.ListImagesRequest, context: Any) -> pb.ListImagesResponse:
        node = listing.by_prefix(NODES, self._backend.state, required(request.node_id, "node_id"))
        opening = session_pb2.OpenChannel(list_images=session_pb2.ListImagesOpen())
        async with await self._backend.hub.open_channel(node.id, opening) as channel:
            images = await _images(channel)
        images.sort(key=lambda image: (image.reference, image.digest))
        return pb.ListImagesResponse(images=images)

    async def PullImage(self, request: pb.PullImageRequest, context: Any) -> AsyncIterator[pb.PullImageResponse]:
        node = listing.exact(NODES, self._backend.state, required(request.node_id, "node_id"))
        opening = session_pb2.OpenChannel(
            pull_image=session_pb2.PullImageOpen(reference=required(request.image, "image"))
        )
        async with await self._backend.hub.open_channel(node.id, opening) as channel:
            async for frame in frames(channel):
                kind = frame.WhichOneof("frame")
                if kind == "pulling":
                    yield pb.PullImageResponse(progress=frame.pulling)
                elif kind == "image":
                    log.info(
                        "image.pulled",
                        caller=current().caller.actor,
                        node=node.id,
                        image=frame.image.reference,
                        digest=frame.image.digest,
                    )
                    yield pb.PullImageResponse(image=frame.image)

    async def PruneImages(self, request: pb.PruneImagesRequest, context: Any) -> pb.PruneImagesResponse:
        if request.unused_for_ms < 0:
            raise InvalidArgument("unused_for_ms must not be negative", reason="BadPruneRequest")
        node = listing.exact(NODES, self._backend.state, required(request.node_id, "node_id"))
        opening = session_pb2.OpenChannel(prune_images=session_pb2.PruneImagesOpen(unused_for_ms=request.unused_for_ms))
        async with await self._backend.hub.open_channel(node.id, opening) as channel:
            images = await _images(channel)
        names = [image.reference for image in images]
        log.info("image.pruned", caller=current().caller.actor, node=node.id, images=names)
        return pb.PruneImagesResponse(images=images)


async def import_image(backend: Backend, stream: Any, node_id: str, reference: str, response: Any) -> None:
    """Forwards the rest of a stream of `data` and `end` to a node. `response` is the class of its responses."""
    opening = session_pb2.OpenChannel(import_image=session_pb2.ImportOpen(reference=reference))
    upload = _Upload(stream, response)
    async with await backend.hub.open_channel(node_id, opening) as channel, uploading(upload.run(channel)):
        images = await _images(channel)
    log.info(
        "image.imported",
        caller=current().caller.actor,
        node=node_id,
        images=[image.reference for image in images],
        bytes=upload.received_bytes,
    )
    await stream.send(response(received_bytes=upload.received_bytes, images=images))


class _Upload:
    """Forwards the client's archive to the node, with a progress message every few megabytes."""

    def __init__(self, stream: ImportStream, response: Any) -> None:
        self._stream, self._response = stream, response
        self.received_bytes = 0

    async def run(self, channel: Channel) -> None:
        try:
            await self._forward(channel)
        except CloudlessError:
            await channel.close()  # the node discards the partial archive
            raise

    async def _forward(self, channel: Channel) -> None:
        reported_bytes = 0
        async for message in self._stream:
            kind = message.WhichOneof("message")
            if kind == "end":
                await channel.send(session_pb2.ChannelResponse(data_end=True))
                return
            if kind != "data":
                raise InvalidArgument("after `start`, ImportImage takes `data` and `end`", reason="BadImportMessage")
            await channel.send(session_pb2.ChannelResponse(data=message.data))
            self.received_bytes += len(message.data)
            if self.received_bytes - reported_bytes >= PROGRESS_BYTES:
                reported_bytes = self.received_bytes
                await self._stream.send(self._response(received_bytes=reported_bytes))
        raise InvalidArgument("the archive ended without `end`", reason="ArchiveIncomplete")


async def _images(channel: Channel) -> list[session_pb2.ImageInfo]:
    """Collects the images that the node reports until it ends the channel. Raises the node's error, if any."""
    images: list[session_pb2.ImageInfo] = []
    async for frame in frames(channel):
        if frame.WhichOneof("frame") == "image":
            if len(images) == IMAGES_MAX:
                raise ResourceExhausted(
                    f"node {channel.node_id} reports more than {IMAGES_MAX} images", reason="TooManyImages"
                )
            images.append(frame.image)
    return images


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["ImageService"],
    Images,
    (
        Method("ImportImage", CLUSTER_OPERATOR, READ, None, audit=Audit.CALLS),
        Method("ListImages", CLUSTER_VIEWER, READ, "GET /v1/nodes/{node_id}/images"),
        Method("PullImage", CLUSTER_OPERATOR, READ, "POST /v1/nodes/{node_id}/images:pull", audit=Audit.CALLS),
        Method("PruneImages", CLUSTER_OPERATOR, READ, "POST /v1/nodes/{node_id}/images:prune", audit=Audit.CALLS),
    ),
)
