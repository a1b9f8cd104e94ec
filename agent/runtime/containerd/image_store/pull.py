"""Pulls an image into containerd: fetches layers concurrently, and unpacks each after the layers below it.

A lease named after the image protects the partial pull from garbage collection. If the pull fails or the agent exits,
the lease remains for a week, so the next attempt resumes at the same byte. The labels follow containerd's garbage
collection documentation.
"""

import asyncio
import contextlib
import hashlib
import json
from collections.abc import AsyncGenerator, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import structlog

from cloudless.agent.images.archive_import import check_space
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.registry import MISMATCH, Document, mismatch
from cloudless.agent.images.selection import PLATFORM_MISSING, candidates, check_config
from cloudless.agent.images.sources import Sources
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.image_store import archive, content
from cloudless.agent.runtime.containerd.image_store.archive import Blob
from cloudless.agent.runtime.containerd.image_store.images import ImageStore, chain_ids, this_platform
from cloudless.agent.runtime.containerd.image_store.tarindex import BadArchive
from cloudless.agent.runtime_api import Image
from cloudless.aio.tasks import cancel_all
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound

log = structlog.get_logger(__name__)

_REF = "containerd.io/gc.ref.content"


@dataclass(frozen=True, slots=True)
class _Found:
    """Describes a resolved image. `chain` runs from the index, if there is one, to the manifest."""

    chain: tuple[Document, ...]
    config: Document
    layers: tuple[Blob, ...]
    diff_ids: tuple[str, ...]


class Puller:
    """Pulls images. Event loop only. `layers_at_once` counts over all pulls."""

    def __init__(self, client: Client, store: ImageStore, sources: Sources, *, layers_at_once: int) -> None:
        self._client = client
        self._store = store
        self._sources = sources
        self._platform = this_platform()
        self._layers = asyncio.Semaphore(layers_at_once)

    async def pull(self, reference: Reference, progress: Progress) -> Image:
        """Fetches and unpacks the image, and names it only when it is complete. Existing content is not fetched again.
        Raises FailedPrecondition (ImageNotFound, RegistryUnauthorized, DigestMismatch, PlatformMissing, BadManifest),
        Unavailable(RegistryUnavailable), ResourceExhausted(DiskFull), and containerd's errors."""
        with content.naming_full_disks():
            return await self._pull(reference, progress)

    async def _pull(self, reference: Reference, progress: Progress) -> Image:
        """Fetches, unpacks and names the image under a lease, and returns its description."""
        async with self._client.kept_lease(lease_name(reference)):
            try:
                top = await self._sources.manifest(reference, reference.digest, progress)
                found = await self._below((top,), reference, progress)
                await self._fetch(reference, found, progress)
            except BadArchive as error:
                raise FailedPrecondition(f"{reference} cannot be used: {error}", reason="BadManifest") from None
            except InvalidArgument as error:
                raise FailedPrecondition(f"{reference}: {error.message}", reason="BadManifest") from None
            first, manifest = found.chain[0], found.chain[-1]
            await self._store.put_name(
                reference.stored_name,
                Blob(first.media_type, first.digest, len(first.data), first.data),
                Origin.of(reference),
            )
        size = len(found.config.data) + sum(layer.size for layer in found.layers)
        return Image(reference.stored_name, manifest.digest, size, from_nodes=tuple(sorted(progress.from_nodes)))

    async def _below(self, chain: tuple[Document, ...], reference: Reference, progress: Progress) -> _Found:
        """Resolves the last document to an image: the document itself, or an index's entry for this device."""
        document = archive.parse_document(chain[-1].data)
        if "manifests" not in document:
            return await self._image(chain, document, reference, progress)
        if len(chain) == archive.INDEX_DEPTH_MAX:
            raise BadArchive("its index is nested too deeply")
        refused: FailedPrecondition | None = None
        for descriptor in candidates(document["manifests"], self._platform, name=str(reference)):
            fetched = await self._sources.manifest(reference, str(descriptor["digest"]), progress)
            if len(fetched.data) != descriptor["size"]:
                raise mismatch(f"the manifest {fetched.digest} of {reference} does not have its declared size")
            try:
                return await self._below((*chain, fetched), reference, progress)
            except FailedPrecondition as error:
                if error.reason != PLATFORM_MISSING:
                    raise
                refused = refused or error
        assert refused is not None
        raise refused

    async def _image(
        self, chain: tuple[Document, ...], document: Mapping[str, Any], reference: Reference, progress: Progress
    ) -> _Found:
        """Fetches and checks the config of a manifest, and lists its layers."""
        if document.get("schemaVersion") == 1:
            raise BadArchive("its manifest uses the obsolete schema version 1: push it again")
        config_descriptor, layer_descriptors = archive.parse_manifest(document)
        digest, size = str(config_descriptor["digest"]), int(config_descriptor["size"])
        data = await self._sources.small_blob(reference, digest, size=size, progress=progress)
        config, parsed = Document(digest, archive.CONFIG, data), archive.parse_config(data)
        check_config(parsed.config, self._platform, name=str(reference))
        layers = tuple(
            Blob(str(layer.get("mediaType", "")) or archive.LAYER, str(layer["digest"]), int(layer["size"]))
            for layer in layer_descriptors
        )
        if len(layers) != len(parsed.diff_ids):
            raise BadArchive("its manifest and its config do not list the same layers")
        return _Found(tuple(map(_typed, chain)), config, layers, parsed.diff_ids)

    async def _fetch(self, reference: Reference, found: _Found, progress: Progress) -> None:
        """Downloads and unpacks the layers, then stores the manifest and the indexes above it."""
        if progress.was_full:
            await self._check_space(found)
        progress.begin([layer.size for layer in found.layers])
        await self._put_document(found.config, self._store.snapshot_labels(found.diff_ids))
        arrived = [asyncio.Event() for _ in found.layers]
        downloads = [
            self._layer(reference, layer, progress, done) for layer, done in zip(found.layers, arrived, strict=True)
        ]
        await _together([*downloads, self._unpack(found, arrived, progress)])
        below: Mapping[str, str] = {
            f"{_REF}.config": found.config.digest,
            **{f"{_REF}.l.{at}": layer.digest for at, layer in enumerate(found.layers)},
        }
        for document in reversed(found.chain):  # write each referrer after its target
            await self._put_document(document, below)
            below = {f"{_REF}.m.0": document.digest}

    async def _check_space(self, found: _Found) -> None:
        """Raises ResourceExhausted(DiskFull) if the missing layers cannot fit. Each is stored as downloaded, and takes
        at least as much again when unpacked."""
        needed = 0
        for layer, chain in zip(found.layers, chain_ids(found.diff_ids), strict=True):
            if not await self._store.unpacked(chain):
                needed += layer.size * (1 if await content.has_blob(self._client, layer.digest) else 2)
        folder = await self._store.folder()
        if needed and folder is not None:
            await asyncio.to_thread(check_space, folder, needed=needed)

    async def _unpack(self, found: _Found, arrived: Sequence[asyncio.Event], progress: Progress) -> None:
        """Unpacks the layers in order, each as soon as it has arrived, and counts them in `progress`."""
        parent = ""
        chains = chain_ids(found.diff_ids)
        for at, (layer, diff_id, chain) in enumerate(zip(found.layers, found.diff_ids, chains, strict=True)):
            await arrived[at].wait()
            try:
                await self._store.unpack_layer(layer, diff_id=diff_id, chain=chain, parent=parent)
            except NotFound:  # the lower layers belonged to another image, which was removed meanwhile
                await self._store.unpack(found.layers[: at + 1], found.diff_ids[: at + 1])
            progress.layers_unpacked += 1
            parent = chain

    async def _layer(self, reference: Reference, layer: Blob, progress: Progress, done: asyncio.Event) -> None:
        """Fetches one layer from the first source that serves the right bytes."""
        # Take the lock first, so that waiting for another pull's layer occupies no slot.
        async with self._store.blob_lock(layer.digest), self._layers:
            route = self._sources.route(reference, layer.digest, size=layer.size, progress=progress)
            while True:
                counted = _AttemptProgress(progress, route.kind)

                async def pieces(offset: int, counted: _AttemptProgress = counted) -> AsyncGenerator[bytes]:
                    """Yields the layer's bytes from `offset`, and counts them as progress."""
                    counted.before(offset)
                    async with contextlib.aclosing(route.pieces(offset)) as source:
                        async for piece in source:
                            counted.add(len(piece))
                            yield piece

                try:
                    await content.write_stream(self._client, layer.digest, layer.size, pieces, labels={})
                except CloudlessError as error:
                    counted.undo()
                    if not route.advance(error, continued=counted.continued):
                        failure = route.verdict(error)
                        if failure.reason == MISMATCH:
                            failure = mismatch(f"the layer {layer.digest} of {reference} does not match its digest")
                        raise failure from None
                    continue
                counted.complete(layer.size)
                route.arrived()
                break
        progress.layers_done += 1
        done.set()

    async def _put_document(self, document: Document, labels: Mapping[str, str]) -> None:
        async with self._store.blob_lock(document.digest):
            await content.write_bytes(self._client, document.digest, document.data, labels=labels)


class _AttemptProgress:
    """Holds the contribution of one attempt at a layer to the pull's progress."""

    def __init__(self, progress: Progress, source: str) -> None:
        self._progress = progress
        self._source = source
        self._bytes = 0
        self.continued = False  # this attempt resumed an earlier attempt's data

    def before(self, offset: int) -> None:
        """Counts the `offset` bytes that an earlier attempt has stored."""
        self.continued = offset > 0
        self._bytes += offset
        self._progress.received(offset)

    def add(self, count: int) -> None:
        """Counts fetched bytes for this attempt and in the pull's progress."""
        self._bytes += count
        self._progress.fetched(count, self._source)

    def undo(self) -> None:
        """Subtracts this attempt's bytes from the pull's progress."""
        self._progress.received(-self._bytes)
        self._bytes = 0

    def complete(self, size: int) -> None:
        """Sets this attempt's share of the pull's progress to the blob's full size."""
        self._progress.received(size - self._bytes)
        self._bytes = size


def lease_name(reference: Reference) -> str:
    """Returns the name of a pull's lease, derived from the reference and its pull secrets."""
    secrets = reference.secrets
    who = "\n".join(("", secrets.namespace, *secrets.names)) if secrets is not None else ""
    return PULL_LEASES + hashlib.sha256(f"{reference}{who}".encode()).hexdigest()[:32]


PULL_LEASES: Final = "cloudless-pull-"


def _typed(document: Document) -> Document:
    """Returns the document with its declared media type, or else one inferred from its content (some tools send
    text/plain)."""
    content_of = json.loads(document.data)
    media_type = content_of.get("mediaType") or document.media_type
    index = "manifests" in content_of
    if media_type not in (archive.INDEXES if index else archive.MANIFESTS):
        media_type = archive.INDEX if index else archive.MANIFEST
    return Document(document.digest, media_type, document.data)


async def _together(work: Sequence[Coroutine[object, object, None]]) -> None:
    """Runs all concurrently; the first failure cancels the rest."""
    tasks = [asyncio.ensure_future(coroutine) for coroutine in work]
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_all(tasks)
