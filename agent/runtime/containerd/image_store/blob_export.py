"""Reads local image blobs for other nodes.

A blob is served only if it belongs to an image of the requested repository, which matches the scope of a registry's
permissions.
"""

import contextlib
from collections.abc import AsyncGenerator
from typing import Final

from cachetools import FIFOCache

from cloudless.agent.images import reference as references
from cloudless.agent.images.documents import INDEX_DEPTH_MAX, BadDocument, check_descriptor, parse_manifest
from cloudless.agent.runtime.containerd.api import content_pb2, images_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.image_store import content
from cloudless.agent.runtime_api import BLOB_NOT_FOUND, ImageBlob
from cloudless.errors import Corrupt, InvalidArgument, NotFound

_KNOWN_MAX: Final = 256


class BlobExporter:
    """Serves image blobs. Event loop only. Caches the digests of each image's parts, which are immutable."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._parts = FIFOCache[str, frozenset[str]](_KNOWN_MAX)  # by the image's target digest

    async def blob(self, repository: str, digest: str) -> ImageBlob:
        """Returns a blob's size and reader, if a local image of the repository has it. Raises NotFound(BlobNotFound),
        InvalidArgument(BadReference)."""
        wanted = _repository(repository)
        answer = await self._client.call(self._client.images.List, images_pb2.ListImagesRequest())
        for image in answer.images:
            if _is_in_repository(image.name, wanted) and digest in await self._parts_of(image.target.digest):
                break
        else:
            raise NotFound(f"no image of {repository} on this node has {digest}", reason=BLOB_NOT_FOUND)
        try:
            found = await self._client.call(self._client.content.Info, content_pb2.InfoRequest(digest=digest))
        except NotFound:  # the blob belongs to another platform
            raise NotFound(f"{digest} of {repository} is not on this node", reason=BLOB_NOT_FOUND) from None

        async def read(offset: int) -> AsyncGenerator[bytes]:
            request = content_pb2.ReadContentRequest(digest=digest, offset=offset)
            # No timeout: the receiver sets the pace.
            call = self._client.stream(self._client.content.Read, request, timeout=None)
            async with contextlib.aclosing(call) as messages:
                async for message in messages:
                    yield message.data

        return ImageBlob(found.info.size, read)

    async def _parts_of(self, target: str) -> frozenset[str]:
        """Returns the digests of all blobs that belong to the target, from a cache if possible."""
        known = self._parts.get(target)
        if known is None:
            known = frozenset(await self._walk(target, depth=0))
            self._parts[target] = known
        return known

    async def _walk(self, digest: str, *, depth: int) -> set[str]:
        """Returns the digests of the document and of everything that it references, as far as that is stored
        locally."""
        parts = {digest}
        try:
            document = await content.read_document(self._client, digest)
            if "manifests" not in document:
                config, layers = parse_manifest(document)
                return parts | {str(descriptor["digest"]) for descriptor in (config, *layers)}
            entries = document["manifests"]
            for entry in entries if isinstance(entries, list) and depth < INDEX_DEPTH_MAX else ():
                parts |= await self._walk(str(check_descriptor(entry)["digest"]), depth=depth + 1)
        except NotFound, Corrupt, BadDocument:  # a missing or corrupt document has no parts to serve
            pass
        return parts


def _is_in_repository(name: str, wanted: tuple[str, str]) -> bool:
    try:
        return _repository(name) == wanted
    except InvalidArgument:
        return False


def _repository(name: str) -> tuple[str, str]:
    """Returns an image's normalized registry and its repository. Raises InvalidArgument(BadReference)."""
    reference = references.parse(name)
    return reference.registry.lower().removesuffix(":443"), reference.repository
