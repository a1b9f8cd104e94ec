"""Implements ImageService, which imports, lists, pulls and prunes the images on a node."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any, Final

import structlog

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import CLUSTER_OPERATOR, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import NODES
from cloudless.coordinator.rpc.services.channels import (
    frames,
    start_message,
    uploading,
)
from cloudless.coordinator.rpc.services.image.held_images import holders_of
from cloudless.coordinator.rpc.services.image.imported_images import ArchiveSummary
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.channels import Channel
from cloudless.core.containers.image_ages import EVER_MS
from cloudless.core.oldest_release import is_outdated
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, ResourceExhausted

PROGRESS_BYTES: Final = 4 * 2**20
IMAGES_MAX: Final = 5000  # maximum images in one node's response
_REFERENCES_MAX: Final = 500
_NAMED_MAX: Final = 5

ImportStream = GrpcMessageStream[pb.ImportImageResponse, pb.ImportImageRequest]

log = structlog.get_logger(__name__)


class Images(BaseHandlers):
    async def ImportImage(self, stream: ImportStream, context: object) -> None:
        """Streams an image archive to a node, records the import, and warns of replaced images."""
        start = await start_message(stream, "ImportImage")
        node = listing.exact(NODES, self._backend.state, required(start.node_id, "node_id"))
        backend = self._backend
        before = await _listed(backend, node.id)  # the archive's names are known only afterwards

        summary = ArchiveSummary(start.reference)

        async def conclude(images: Sequence[session_pb2.ImageInfo]) -> dict[str, Any]:
            """Records the import, and returns the warnings for the last response."""
            for record in summary.records(node.device.arch, before=before, imported=images):
                await backend.store.propose(record, actor=current().caller.actor)
            return {"warnings": await _replacement_warnings(backend, node.id, before, images)}

        await import_image(
            backend, stream, node.id, start.reference, pb.ImportImageResponse, more=conclude, see=summary.feed
        )

    async def ListImages(self, request: pb.ListImagesRequest, context: object) -> pb.ListImagesResponse:
        """Asks the node that the id or its prefix names for its images, and returns them sorted."""
        node = listing.by_prefix(NODES, self._backend.state, required(request.node_id, "node_id"))
        images = await _listed(self._backend, node.id)
        images.sort(key=lambda image: (image.reference, image.digest))
        return pb.ListImagesResponse(images=images)

    async def PullImage(self, request: pb.PullImageRequest, context: object) -> AsyncIterator[pb.PullImageResponse]:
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

    async def PruneImages(self, request: pb.PruneImagesRequest, context: object) -> pb.PruneImagesResponse:
        """Has the node delete its images that were unused for the given time, and returns them."""
        if request.unused_for_ms < 0:
            raise InvalidArgument("unused_for_ms must not be negative", reason="BadPruneRequest")
        node = listing.exact(NODES, self._backend.state, required(request.node_id, "node_id"))
        if is_outdated(node.device.agent_version) and not request.force:
            raise FailedPrecondition(
                f"the agent of node {node.id} is outdated, and may remove images that a rollback needs",
                reason="HeldImagesAtStake",
                remedy="run `cloudlessctl upgrade`, or add --force",
            )
        order = session_pb2.PruneImagesOpen(unused_for_ms=request.unused_for_ms)
        if request.references:
            order.references.extend(await asyncio.to_thread(_released, self._backend.state, request))
            if not order.references:
                return pb.PruneImagesResponse()
            order.unused_for_ms = EVER_MS  # an agent that does not know `references` then removes nothing
        opening = session_pb2.OpenChannel(prune_images=order)
        async with await self._backend.hub.open_channel(node.id, opening) as channel:
            images = await _images(channel)
        names = [image.reference for image in images]
        log.info("image.pruned", caller=current().caller.actor, node=node.id, images=names)
        return pb.PruneImagesResponse(images=images)


def _released(state: State, request: pb.PruneImagesRequest) -> list[str]:
    """Returns the requested images that only the releasing app holds, if anything does."""
    if len(request.references) > _REFERENCES_MAX:
        raise InvalidArgument(f"name at most {_REFERENCES_MAX} images", reason="TooManyImages")
    holders = holders_of(state, map(image_name, request.references))
    own = f" of app {request.releasing_app}"
    return [
        reference
        for reference in request.references
        if all(holder.endswith(own) for holder in holders.get(image_name(reference), ()))
    ]


async def _listed(backend: Backend, node_id: str) -> list[session_pb2.ImageInfo]:
    """Asks the node over a channel for its images, and returns them."""
    opening = session_pb2.OpenChannel(list_images=session_pb2.ListImagesOpen())
    async with await backend.hub.open_channel(node_id, opening) as channel:
        return await _images(channel)


def _some(names: Sequence[str]) -> str:
    """Joins the first few names, and counts the rest."""
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if names[_NAMED_MAX:] else "")


async def _replacement_warnings(
    backend: Backend, node_id: str, before: Sequence[session_pb2.ImageInfo], imported: Sequence[session_pb2.ImageInfo]
) -> list[str]:
    """Returns a warning for each held tag that the import has moved to another image. A revision records no digest of
    an imported image, because archives for different platforms share none."""
    new = {image_name(image.reference): image for image in imported}
    old = {image_name(image.reference): image.digest for image in before}
    replaced = {name: old[name] for name, image in new.items() if old.get(name, image.digest) != image.digest}
    holders = await asyncio.to_thread(holders_of, backend.state, replaced) if replaced else {}
    kept = set[str]()
    with suppress(CloudlessError):  # the import has succeeded
        kept = {image.digest for image in await _listed(backend, node_id)} if holders else kept
    warnings = []
    for name, users in holders.items():
        reference, digest = new[name].reference, replaced[name]
        by_digest = f"{reference.removesuffix(f':{name.tag}')}@{digest}"
        warnings.append(
            f"{reference} is now another image, which each start or rollback of {_some(users)} gets"
            + (f"; until it is pruned, the previous one stays as {by_digest}" if digest in kept else "")
            + "; give each version its own tag"
        )
    return warnings


async def import_image(
    backend: Backend,
    stream: Any,
    node_id: str,
    reference: str,
    response: Any,
    *,
    more: Callable[[Sequence[session_pb2.ImageInfo]], Awaitable[dict[str, Any]]] | None = None,
    see: Callable[[bytes], None] = lambda data: None,
) -> None:
    """Forwards the rest of a stream of `data` and `end` to a node. `response` is the class of its responses, and `more`
    gives further fields of the last one. `see` gets the data too."""
    opening = session_pb2.OpenChannel(import_image=session_pb2.ImportOpen(reference=reference))
    upload = _Upload(stream, response, see)
    async with await backend.hub.open_channel(node_id, opening) as channel, uploading(upload.run(channel)):
        images = await _images(channel)
    log.info(
        "image.imported",
        caller=current().caller.actor,
        node=node_id,
        images=[image.reference for image in images],
        bytes=upload.received_bytes,
    )
    fields = await more(images) if more else {}
    await stream.send(response(received_bytes=upload.received_bytes, images=images, **fields))


class _Upload:
    """Forwards the client's archive to the node, with a progress message every few megabytes."""

    def __init__(self, stream: ImportStream, response: Any, see: Callable[[bytes], None]) -> None:
        self._stream, self._response, self._see = stream, response, see
        self.received_bytes = 0

    async def run(self, channel: Channel) -> None:
        """Forwards the archive to the node, and closes the channel if that fails."""
        try:
            await self._forward(channel)
        except CloudlessError:
            await channel.close()  # the node discards the partial archive
            raise

    async def _forward(self, channel: Channel) -> None:
        """Forwards the client's archive to the node with progress replies; raises if `end` never comes."""
        reported_bytes = 0
        async for message in self._stream:
            kind = message.WhichOneof("message")
            if kind == "end":
                await channel.send(session_pb2.ChannelResponse(data_end=True))
                return
            if kind != "data":
                raise InvalidArgument("after `start`, ImportImage takes `data` and `end`", reason="BadImportMessage")
            await channel.send(session_pb2.ChannelResponse(data=message.data))
            self._see(message.data)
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
