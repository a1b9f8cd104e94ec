"""Copies the built and imported images that workloads use from a node to the off-site target."""

import asyncio
import contextlib
import hashlib
import json
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import structlog

from cloudless.api.v1 import session_pb2
from cloudless.backups.repository import image_copies
from cloudless.backups.repository.about import About, external_key
from cloudless.backups.repository.image_copies import ImageRepository, ImageWriter
from cloudless.backups.repository.manifest import Piece
from cloudless.backups.repository.repository import PACK_BYTES
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.offsite import coverage
from cloudless.coordinator.apps.offsite.copying import CopyLoop
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import image_access
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.image.imported_images import imported_as
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedCopy
from cloudless.core.rules.image import is_digest
from cloudless.errors import CloudlessError, Corrupt, NotFound, Unavailable
from cloudless.s3.endpoint import S3Directory

log = structlog.get_logger(__name__)

_NODES_MAX: Final = 8  # that are asked for one image
_SILENCE_S: Final = 120.0
_DOCUMENT_BYTES_MAX: Final = 4 * 2**20
_BLOBS_MAX: Final = 1024
_OCI: Final = "application/vnd.oci.image.{}.v1+json"


class ImageSaving(CopyLoop):
    kind = coverage.IMAGE

    def wanted(self, state: State) -> Iterator[SavedCopy]:
        return (image for image in coverage.used_images(state) if image.digest)

    async def save(self, state: State, target: OffsiteTarget, copy: SavedCopy, last: SavedCopy | None) -> bool:
        """Copies an image from a node to the target unless it is there, and returns whether it did."""
        to, now_ms, hub = target.destination, self.backend.store.now_ms(), self.backend.hub
        values = destinations.credentials(state, Envelope.of(self.backend.keyring), "", to, now_ms=now_ms)
        source = "/".join(image_access.repository(copy.name))
        name = hashlib.sha256(f"{to.secret}/image/{source}".encode()).hexdigest()[:32]
        with contextlib.closing(
            await in_daemon_thread(lambda: S3Directory(destinations.location(to, values, name)))
        ) as objects:
            repository = await in_daemon_thread(
                lambda: ImageRepository(objects, external_key(values["PASSWORD"], name))
            )
            if await in_daemon_thread(lambda: repository.has(copy.name, copy.digest)):
                return False
            running, errors = image_access.running(state, copy.name), []
            nodes = sorted(hub.connected() & set(state.nodes), key=lambda node: (node not in running, node))
            with contextlib.closing(await in_daemon_thread(lambda: ImageWriter(repository, now_ms=now_ms))) as writer:
                for node_id in nodes[:_NODES_MAX]:
                    arch = state.nodes[node_id].device.arch
                    writer.blobs.clear()
                    try:
                        descriptor = await _Download(hub, node_id, source, writer).image(copy.digest)
                        # The digest of a tag is a node's claim, but the coordinator has seen the archive's config.
                        if "@" not in copy.name and writer.blobs.keys().isdisjoint(
                            imported_as(state, copy.name, arch).configs
                        ):
                            raise NotFound("it has another image of that name")
                    except CloudlessError as error:
                        errors.append(f"node {node_id}: {error.message}")
                        continue
                    about = About(
                        kind=image_copies.KIND,
                        fabric=state.trust_domain,
                        source=source,
                        name=copy.name,
                        taken_at_ms=now_ms,
                        size_bytes=sum(piece.size for pieces in writer.blobs.values() for piece in pieces),
                        files=len(writer.blobs),
                    )
                    await in_daemon_thread(partial(writer.finish_image, descriptor, arch, about))
                    log.info("offsite.image_saved", image=copy.name, digest=copy.digest, node=node_id)
                    return True
        raise Unavailable("; ".join(errors[:2]) or "no node is connected")


@dataclass(frozen=True)
class _Download:
    """Reads one image from one node into `writer`, and checks the digest of every blob."""

    hub: SessionHub
    node_id: str
    repository: str
    writer: ImageWriter

    async def image(self, digest: str, *, depth: int = 0) -> dict[str, Any]:
        """Copies the image or index with this digest and all its blobs, and returns its descriptor."""
        data = bytearray()
        async with contextlib.aclosing(self._read(digest)) as blocks:
            async for block in blocks:
                data += block
                if len(data) > _DOCUMENT_BYTES_MAX:
                    raise Corrupt(f"the manifest {digest} exceeds 4 MiB")
        try:
            document = json.loads(data)
            is_index = "manifests" in document
            parts = [
                entry["digest"]
                for entry in (document["manifests"] if is_index else (document["config"], *document["layers"]))
            ]
            if len(parts) + len(self.writer.blobs) > _BLOBS_MAX or depth > 3 or not all(map(is_digest, parts)):
                raise ValueError
        except ValueError, LookupError, TypeError, RecursionError:
            raise Corrupt(f"{digest} is not a valid image manifest") from None
        known = len(self.writer.blobs)
        for part in parts:
            if is_index:
                with contextlib.suppress(NotFound):  # a node has only the image of its own platform
                    await self.image(part, depth=depth + 1)
            else:
                self.writer.blobs[part] = self.writer.stored.get(part) or await self._upload(part)
        if is_index and len(self.writer.blobs) == known:
            raise NotFound(f"it has no image of the index {digest}")
        self.writer.blobs[digest] = await in_daemon_thread(partial(self.writer.add, [bytes(data)]))
        media_type = document.get("mediaType") or _OCI.format("index" if is_index else "manifest")
        return {"mediaType": media_type, "digest": digest, "size": len(data)}

    async def _upload(self, digest: str) -> list[Piece]:
        """Streams one blob from the node into the repository, and returns its pieces."""
        pieces, offset = list[Piece](), 0
        async with contextlib.aclosing(self._read(digest)) as blocks:
            async for block in blocks:
                pieces += await in_daemon_thread(partial(self.writer.add, [block], offset))
                offset += len(block)
        return pieces

    async def _read(self, digest: str) -> AsyncGenerator[bytes]:
        """Yields a blob from the node in blocks of PACK_BYTES, and then the rest. Raises Corrupt if its digest
        differs."""
        opening = session_pb2.OpenChannel(serve_blob={"repository": self.repository, "digest": digest})
        hashed, pending, received_bytes = hashlib.sha256(), bytearray(), 0
        async with await self.hub.open_channel(self.node_id, opening) as channel:
            received = frames(channel)
            try:
                while frame := await asyncio.wait_for(anext(received, None), _SILENCE_S):
                    if frame.data_end:
                        break
                    hashed.update(frame.data)
                    pending += frame.data
                    if frame.data:
                        received_bytes += len(frame.data)
                        with contextlib.suppress(Unavailable):  # the node ends the channel after its last frame
                            await channel.send(session_pb2.ChannelResponse(received_bytes=received_bytes))
                    if len(pending) >= PACK_BYTES:
                        yield bytes(pending[:PACK_BYTES])
                        del pending[:PACK_BYTES]
            except TimeoutError:
                raise Unavailable(f"it sent nothing of {digest} for {_SILENCE_S:.0f} s") from None
        if f"sha256:{hashed.hexdigest()}" != digest:
            raise Corrupt(f"its data does not match {digest}")
        yield bytes(pending)
