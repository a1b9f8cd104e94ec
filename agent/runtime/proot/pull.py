"""Pulls an image into the store, from mirrors, its registry or other nodes. The next pull resumes a failed one."""

import asyncio
import contextlib
import hashlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from weakref import WeakValueDictionary

from cloudless.agent.images.archive_import import check_space
from cloudless.agent.images.documents import INDEX_DEPTH_MAX, BadDocument, parse_config, parse_document, parse_manifest
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.registry import Document, mismatch
from cloudless.agent.images.selection import PLATFORM_MISSING, candidates, check_config
from cloudless.agent.images.sources import LayerSources, Sources
from cloudless.agent.images.this_platform import this_platform
from cloudless.agent.runtime.proot.store import ImageStore, StoredImage, full_disks
from cloudless.agent.runtime_api import Image
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host.files import put_in_place, write_private

_SPACE_BYTES: Final = 16 * 2**20  # free space is checked this often


class Puller:
    """Pulls images into the store. Event loop only."""

    def __init__(self, store: ImageStore, sources: Sources) -> None:
        self._store = store
        self._sources = sources
        self._writers: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by digest

    async def pull(self, reference: Reference, progress: Progress) -> Image:
        """Pulls an image, and names it only when it is complete. Raises FailedPrecondition (ImageNotFound,
        RegistryUnauthorized, DigestMismatch, PlatformMissing, BadManifest), Unavailable (RegistryUnavailable),
        ResourceExhausted."""
        try:
            top = await self._sources.manifest(reference, reference.digest, progress)
            documents, config, layers = await self._resolve((top,), reference, progress)
        except BadDocument as error:
            raise FailedPrecondition(f"{reference} cannot be used: {error}", reason="BadManifest") from None
        sizes = [int(layer["size"]) for layer in layers]
        digests = tuple(str(layer["digest"]) for layer in layers)
        size = len(config.data) + sum(sizes)
        image = StoredImage(
            tuple(document.digest for document in documents), config.digest, digests, size, Origin.of(reference)
        )
        progress.begin(sizes)
        with self._store.holding(image.blobs), full_disks():
            for digest, size_bytes in zip(digests, sizes, strict=True):
                async with self._writers.setdefault(digest, asyncio.Lock()):
                    await self._layer(reference, digest, size_bytes, progress)
                progress.layers_done += 1
            for document in (*documents, config):
                async with self._writers.setdefault(document.digest, asyncio.Lock()):
                    await asyncio.to_thread(write_private, self._store.path(document.digest), document.data)
            await self._store.name({reference.stored_name: image})
        return Image(reference.stored_name, image.manifest, size, from_nodes=tuple(sorted(progress.from_nodes)))

    async def _resolve(
        self, chain: tuple[Document, ...], reference: Reference, progress: Progress
    ) -> tuple[tuple[Document, ...], Document, tuple[Mapping[str, Any], ...]]:
        """Fetches and returns the documents down to this platform's manifest, its config, and its layers'
        descriptors."""
        document, platform = parse_document(chain[-1].data), this_platform()
        if "manifests" not in document:
            config, layers = parse_manifest(document)
            digest = str(config["digest"])
            data = await self._sources.small_blob(reference, digest, size=int(config["size"]), progress=progress)
            parsed = parse_config(data)
            check_config(parsed.config, platform, name=str(reference))
            if len(layers) != len(parsed.diff_ids):
                raise BadDocument("its manifest and its config do not list the same layers")
            return chain, Document(digest, "", data), layers
        if len(chain) == INDEX_DEPTH_MAX:
            raise BadDocument("its index is nested too deeply")
        refused = []
        for descriptor in candidates(document["manifests"], platform, name=str(reference)):
            below = await self._sources.manifest(reference, str(descriptor["digest"]), progress)
            try:
                return await self._resolve((*chain, below), reference, progress)
            except FailedPrecondition as error:
                if error.reason != PLATFORM_MISSING:
                    raise
                refused.append(error)
        raise refused[0]

    async def _layer(self, reference: Reference, digest: str, size: int, progress: Progress) -> None:
        """Downloads a missing layer from the first source that serves it correctly."""
        path = self._store.path(digest)
        if path.exists():
            progress.received(size)
            return
        partial, done_bytes = path.with_suffix(".part"), progress.bytes_done
        route = self._sources.route(reference, digest, size=size, progress=progress)
        while True:
            continued = partial.exists()
            try:
                await self._download(route, partial, progress)
                break
            except CloudlessError as error:
                progress.received(done_bytes - progress.bytes_done)
                if not route.advance(error, continued=continued):
                    raise route.verdict(error) from None
        await asyncio.to_thread(put_in_place, partial, path)
        route.arrived()

    async def _download(self, route: LayerSources, partial: Path, progress: Progress) -> None:
        """Resumes a layer's download into the partial file, and deletes it if the digest mismatches."""
        with partial.open("a+b") as file:
            file.seek(0)
            hasher = await asyncio.to_thread(hashlib.file_digest, file, "sha256")
            progress.received(checked := file.tell())
            if checked < route.size:
                async with contextlib.aclosing(route.pieces(checked)) as source:
                    async for piece in source:
                        if file.tell() >= checked:
                            check_space(partial.parent, needed=_SPACE_BYTES)
                            checked += _SPACE_BYTES
                        await asyncio.to_thread(file.write, piece)
                        hasher.update(piece)
                        progress.fetched(len(piece), route.kind)
        if f"sha256:{hasher.hexdigest()}" != route.digest:
            await asyncio.to_thread(partial.unlink)
            raise mismatch(f"the layer {route.digest} of {route.reference} does not match its digest")
