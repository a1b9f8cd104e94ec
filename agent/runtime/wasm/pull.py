"""Pulls a WebAssembly module from a registry into the local store.

The source is an OCI artifact whose layer is the module (application/wasm, as in the CNCF's "Wasm OCI Artifact" layout),
or an image whose only layer contains one .wasm file. A failed pull keeps its data, and the next one resumes at that
byte.
"""

import asyncio
import contextlib
import gzip
import hashlib
import os
import zlib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from weakref import WeakValueDictionary

from cloudless.agent.images.archive_import import check_space
from cloudless.agent.images.documents import (
    INDEX_DEPTH_MAX,
    BadDocument,
    Platform,
    choose_platform,
    parse_document,
    parse_manifest,
)
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.registry import MISMATCH, Document, Registry, mismatch
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.selection import PLATFORM_MISSING, TRIED_MAX, candidates
from cloudless.agent.runtime.wasm.modules import MODULE_BYTES_MAX, Modules
from cloudless.agent.runtime_api import Image
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, ResourceExhausted

MODULE_TYPES: Final = ("application/wasm", "application/vnd.wasm.content.layer.v1+wasm")
# The platforms that tools use for WebAssembly in an index, best first.
_PLATFORMS: Final = (Platform("wasm", "wasip1"), Platform("wasm", "wasi"), Platform("wasm32", "wasi"))
_TAR_BYTES_MAX: Final = MODULE_BYTES_MAX + 2**20
_PIECE: Final = 2**20
_CHECK_EVERY: Final = 16  # free space is checked after this many pieces


class ModulePuller:
    """Pulls modules. Event loop only. `now_ms` is the wall clock."""

    def __init__(self, modules: Modules, registry: Registry, *, now_ms: Callable[[], int]) -> None:
        self._modules = modules
        self._registry = registry
        self._now_ms = now_ms
        self._layers: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by digest: one writer each

    async def pull(self, reference: Reference, progress: Progress) -> Image:
        """Fetches the module and names it. Raises FailedPrecondition (ImageNotFound, RegistryUnauthorized,
        DigestMismatch, PlatformMissing, BadManifest), Unavailable(RegistryUnavailable), ResourceExhausted(DiskFull)."""
        try:
            document = await self._registry.manifest(reference)
            target, layer = document.digest, await self._below(document, reference, depth=1)
            progress.begin([int(layer["size"])])
            digest = str(layer["digest"])
            async with self._layers.setdefault(digest, asyncio.Lock()):
                with self._modules.partial(digest) as path:
                    await self._fetch(reference, layer, path, progress)
                    progress.layers_done = 1
                    return await asyncio.to_thread(self._take, path, layer, str(reference), target)
        except BadDocument as error:
            raise FailedPrecondition(f"{reference} is not a module: {error}", reason="BadManifest") from None
        except InvalidArgument as error:
            raise FailedPrecondition(f"{reference} is not a module: {error.message}", reason="BadManifest") from None

    async def _below(self, document: Document, reference: Reference, *, depth: int) -> Mapping[str, Any]:
        """Returns the descriptor of the module's layer: from this manifest, or from an index's entry for this
        runtime."""
        content = parse_document(document.data)
        if "manifests" not in content:
            return await self._only_layer(content, reference)
        if depth == INDEX_DEPTH_MAX:
            raise BadDocument("its index is nested too deeply")
        refused: Exception | None = None
        for descriptor in _fitting(content["manifests"], str(reference)):
            found = await self._registry.manifest(reference, str(descriptor["digest"]))
            try:
                return await self._below(found, reference, depth=depth + 1)
            except BadDocument as error:  # a manifest that names no platform may be for a different platform
                refused = refused or error
            except FailedPrecondition as error:
                if error.reason != PLATFORM_MISSING:
                    raise
                refused = refused or error
        assert refused is not None
        raise refused

    async def _only_layer(self, content: Mapping[str, Any], reference: Reference) -> Mapping[str, object]:
        """Returns the manifest's single layer, or raises `BadDocument` if it is no acceptable module."""
        config, layers = parse_manifest(content)
        if len(layers) != 1:
            raise BadDocument(f"a module must have one layer, not {len(layers)}")
        [layer] = layers
        if layer["size"] > MODULE_BYTES_MAX:
            raise BadDocument(f"it is larger than {MODULE_BYTES_MAX >> 20} MiB")
        if layer.get("mediaType") not in MODULE_TYPES:
            data = await self._registry.small_blob(reference, digest=str(config["digest"]), size=int(config["size"]))
            architecture = parse_document(data).get("architecture")
            if not str(architecture).startswith("wasm"):
                raise BadDocument(f"it is an image for {str(architecture)[:32]}")
        return layer

    async def _fetch(self, reference: Reference, layer: Mapping[str, object], path: Path, progress: Progress) -> None:
        """Downloads the layer from the first host that serves the right bytes."""
        hosts = list(self._registry.hosts(reference))
        while True:
            continued = await asyncio.to_thread(path.exists)
            try:
                return await self._fetch_from(hosts[0], reference, layer, path, progress)
            except CloudlessError as error:
                progress.received(-progress.bytes_done)
                if error.reason == MISMATCH and continued:
                    continue  # the resumed partial data may have been corrupt; it is now deleted
                if not self._registry.skip_mirror(hosts.pop(0), reference, error):
                    raise

    async def _fetch_from(
        self, host: Host, reference: Reference, layer: Mapping[str, Any], path: Path, progress: Progress
    ) -> None:
        """Resumes the layer's download from the host into the file, and verifies its digest."""
        digest, size = str(layer["digest"]), int(layer["size"])
        hasher, have = await asyncio.to_thread(_begun, path, digest, size)
        progress.received(have)
        source = self._registry.blob(reference, host, digest=digest, size=size, offset=have)
        async with contextlib.aclosing(source):
            count = 0
            async for piece in source:
                if count % _CHECK_EVERY == 0:
                    await asyncio.to_thread(check_space, path.parent, needed=_CHECK_EVERY * _PIECE)
                await asyncio.to_thread(_append, path, piece)
                hasher.update(piece)
                progress.fetched(len(piece))
                count += 1
        if f"sha256:{hasher.hexdigest()}" != digest:
            await asyncio.to_thread(path.unlink, missing_ok=True)
            raise mismatch(f"the layer {digest} of {reference} does not match its digest")

    def _take(self, layer_file: Path, layer: Mapping[str, object], name: str, target: str) -> Image:
        """Adds the module in a downloaded layer to the store, unpacking it if needed. Blocks."""
        if layer.get("mediaType") in MODULE_TYPES:
            return self._modules.add_pulled(layer_file, name, manifest=target, now_ms=self._now_ms())
        unpacked = layer_file.with_suffix(".wasm")
        try:
            unpack(layer_file, unpacked)
            return self._modules.add_pulled(unpacked, name, manifest=target, now_ms=self._now_ms())
        finally:
            unpacked.unlink(missing_ok=True)


def _fitting(manifests: object, name: str) -> Sequence[Mapping[str, object]]:
    """Returns the candidate descriptors for this runtime: first with a matching platform, then without a platform. The
    result is never empty. Raises BadDocument, or FailedPrecondition(PlatformMissing)."""
    stated = [
        descriptor
        for platform in _PLATFORMS
        for descriptor in choose_platform(manifests, platform)
        if isinstance(descriptor.get("platform"), dict)
    ]
    if not stated:
        return candidates(manifests, _PLATFORMS[0], name=name)
    silent = [entry for entry in choose_platform(manifests, _PLATFORMS[0]) if entry not in stated]
    return [*stated, *silent][:TRIED_MAX]


def _begun(path: Path, digest: str, size: int) -> tuple[Any, int]:
    """Returns the hash and size of the partial file. Discards a file that cannot be part of the layer. Blocks."""
    hasher, have = hashlib.sha256(), 0
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        hasher, have = hashlib.file_digest(file, "sha256"), file.tell()
    if have < size or (have == size and f"sha256:{hasher.hexdigest()}" == digest):
        return hasher, have
    path.unlink(missing_ok=True)
    return hashlib.sha256(), 0


def _append(path: Path, piece: bytes) -> None:
    """Appends the bytes to the file, and raises ResourceExhausted on any write error."""
    try:
        with path.open("ab") as file:
            file.write(piece)
    except OSError as error:
        raise ResourceExhausted(f"cannot store a module: {error.strerror}", reason="DiskFull") from None


def unpack(layer: Path, into: Path) -> None:
    """Extracts the only .wasm file of a layer (a tar, optionally gzipped). Blocks. Raises BadDocument."""
    # Borrowed from the containerd runtime, and imported only for such an image.
    from cloudless.agent.runtime.containerd.image_store.tarindex import read_index

    tar = layer.with_suffix(".tar")
    try:
        with layer.open("rb") as file:
            packed = file.read(2) == b"\x1f\x8b"
        if packed:
            _gunzip(layer, tar)
        source = tar if packed else layer
        with source.open("rb") as file:
            index = read_index(file, total_bytes=os.fstat(file.fileno()).st_size)
            found = index.ending(".wasm")
            if len(found) != 1:
                raise BadDocument(f"its layer has {len(found)} files that end with .wasm")
            member = index.find(found[0])
            file.seek(member.offset)
            left = member.size
            with into.open("wb") as out:
                while left and (piece := file.read(min(left, _PIECE))):
                    out.write(piece)
                    left -= len(piece)
    finally:
        tar.unlink(missing_ok=True)


def _gunzip(packed: Path, into: Path) -> None:
    """Decompresses a gzip file into another, and raises BadDocument if it is damaged or too large."""
    size = 0
    try:
        with gzip.open(packed) as source, into.open("wb") as out:
            while piece := source.read(_PIECE):
                size += len(piece)
                if size > _TAR_BYTES_MAX:
                    raise BadDocument(f"its layer unpacks to more than {_TAR_BYTES_MAX >> 20} MiB")
                out.write(piece)
    except EOFError, gzip.BadGzipFile, zlib.error:
        raise BadDocument("its layer is damaged") from None
