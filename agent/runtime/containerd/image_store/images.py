"""Imports, looks up and unpacks the images of one containerd namespace.

An image's name is its garbage collection root. Through containerd's labels, the name's target references the config and
layers, and the config references the unpacked snapshot. Deleting the name frees all of them.
"""

import asyncio
import contextlib
import os
import uuid
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import structlog
from prometheus_client import Counter

from cloudless.agent.images import reference as references
from cloudless.agent.images.documents import digest_of
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.reference import reference_candidates as reference_candidates
from cloudless.agent.images.this_platform import this_platform as this_platform
from cloudless.agent.paths import nearest_existing
from cloudless.agent.runtime.containerd.api import diff_pb2, images_pb2, snapshots_pb2, types_pb2
from cloudless.agent.runtime.containerd.client import TASK_TIMEOUT_S, Client
from cloudless.agent.runtime.containerd.image_store import archive, content
from cloudless.agent.runtime.containerd.image_store.signatures import StoredSignatures
from cloudless.agent.runtime.containerd.image_store.tarindex import BadArchive
from cloudless.agent.runtime.containerd.oci import users
from cloudless.agent.runtime_api import Image
from cloudless.aio.clock import SystemClock
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    Corrupt,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    Unavailable,
)
from cloudless.host import linux

log = structlog.get_logger(__name__)
IMPORTS = Counter("cloudless_image_imports_total", "Image archives imported", ["result"])

_CACHE_MAX = 256
USED_AT = "cloudless.dev/used-at-ms"
PINNED = "cloudless.dev/pinned"
_ORIGIN = "cloudless.dev/origin"
_BUILT_IN = "builtin.cloudless.invalid/"  # each agent builds its own, and no revision returns to an earlier one
_TOUCH_INTERVAL_MS = 5 * 60_000


@dataclass(frozen=True, slots=True)
class ResolvedImage:
    """Describes an unpacked image, with everything needed to start a container from it."""

    name: str  # the image's name in containerd
    target: str  # the digest that the name points to; the index's digest, if the image has an index
    digest: str  # the digest of the manifest for this platform
    chain_id: str  # the unpacked snapshot; empty: the image has no layers
    config: Mapping[str, Any]  # the `config` object of the image's config document


class ImageStore:
    """Stores the images of one containerd namespace. Event loop only. `snapshotter` is chosen at start."""

    def __init__(self, client: Client, *, now_ms: Callable[[], int] | None = None) -> None:
        """`now_ms` is the wall clock."""
        self._client = client
        self.now_ms = now_ms or SystemClock().now_ms
        self._touched: dict[str, int] = {}  # by name: when its use was last recorded; bounded
        self._noting: list[set[str]] = []  # see `noting_wanted`
        self._platform = this_platform()
        self._resolved: dict[str, ResolvedImage] = {}  # by target digest; bounded
        self._accounts: dict[str, tuple[str, str]] = {}  # passwd and group by chain id; bounded
        self._importing = asyncio.Lock()
        self._blobs: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self.signatures = StoredSignatures(client, self.blob_lock)
        self.snapshotter = "overlayfs"

    async def import_archive(self, path: Path, *, reference: str = "") -> list[Image]:
        """Imports and unpacks every image of an archive, with its signatures. Idempotent. Raises InvalidArgument for a
        corrupt archive, of which nothing is kept."""
        try:
            found = await asyncio.to_thread(archive.read_archive, path, platform=self._platform, reference=reference)
            with content.naming_full_disks():
                await self._import(path, found)
        except CloudlessError:
            IMPORTS.labels("refused").inc()
            raise
        IMPORTS.labels("imported").inc()
        imported = [
            Image(reference=name, digest=image.manifest.digest, size_bytes=image.size_bytes)
            for image in found
            for name in image.names
        ]
        log.info("image.imported", archive=path.name, images=[image.reference for image in imported])
        return imported

    async def _import(self, path: Path, images: Sequence[archive.ArchivedImage]) -> None:
        """Stores the archive's images under a lease, and then creates their names."""
        async with self._importing, self._client.lease():
            with path.open("rb") as file:
                for image in images:
                    await self._store(image, file)
            # Create the names last, so that the import is atomic.
            for image in images:
                for name in image.names:
                    await self.put_name(name, image.target, Origin.IMPORTED)

    async def list(self) -> list[Image]:
        answer = await self._client.call(self._client.images.List, images_pb2.ListImagesRequest())
        return [await self._describe(image) for image in answer.images]

    async def resolve(self, reference: str) -> ResolvedImage:
        """Returns the image that a workload names, unpacking it if needed. Raises FailedPrecondition(ImageMissing)."""
        if (stored := await self._find(reference)) is None:
            raise _missing(reference, "is not on this node")
        for names in self._noting:
            names.add(stored.name)
        known = self._resolved.get(stored.target.digest)
        if known is not None and known.name == stored.name:
            return known
        try:
            resolved = await self._resolve(stored.name, stored.target)
        except NotFound as error:
            raise _missing(reference, f"is incomplete on this node: {error.message}") from None
        if len(self._resolved) >= _CACHE_MAX:
            self._resolved.clear()
        self._resolved[stored.target.digest] = resolved
        return resolved

    @contextlib.contextmanager
    def noting_wanted(self) -> Iterator[set[str]]:
        """Collects the names that are resolved for a start while the block runs."""
        names: set[str] = set()
        self._noting.append(names)
        try:
            yield names
        finally:
            self._noting = [other for other in self._noting if other is not names]

    async def present(self, reference: str) -> bool:
        """Returns whether the image is stored and unpacked. Raises the errors of `resolve` for a corrupt image."""
        try:
            await self.resolve(reference)
        except FailedPrecondition as error:
            if error.reason != "ImageMissing":
                raise
            return False
        return True

    async def target(self, reference: str) -> str:
        """Returns the digest that the name points to locally (an index or a manifest); empty if it is not stored."""
        stored = await self._find(reference)
        return "" if stored is None else str(stored.target.digest)

    async def origin(self, reference: str) -> Origin:
        """Returns the origin in the stored image's label, or UNKNOWN if the image or the label is missing."""
        stored = await self._find(reference)
        label = "" if stored is None else stored.labels.get(_ORIGIN, "")
        return next((origin for origin in Origin if origin == label), Origin.UNKNOWN)

    async def _find(self, reference: str) -> Any | None:
        """Returns containerd's record of an image, or None. As in Docker, NAME@DIGEST also finds an image of that name
        that was imported or pulled under a tag, or that is stored under the digest of its index."""
        names = reference_candidates(reference)
        for name in names:
            with contextlib.suppress(NotFound):
                return (await self._client.call(self._client.images.Get, images_pb2.GetImageRequest(name=name))).image
        digest = reference.partition("@")[2]
        if not digest:
            return None
        prefixes = tuple(name.partition("@")[0] + mark for name in names for mark in ":@")
        for image in (await self._client.call(self._client.images.List, images_pb2.ListImagesRequest())).images:
            same_name = image.name.startswith(prefixes) and "/" not in image.name.rpartition(":")[2]
            if same_name and digest in (image.target.digest, (await self._describe(image)).digest):
                return image
        return None

    async def manifest_digest(self, reference: str) -> str:
        """Returns the digest of the manifest that this node runs. Raises the errors of `resolve`."""
        return (await self.resolve(reference)).digest

    async def mark_released(self, names: Iterable[str]) -> None:
        """Records that these images were in use until now. Never raises CloudlessError, as a full disk must not prevent
        the removal of containers."""
        for name in set(names) - {""}:
            with contextlib.suppress(CloudlessError):
                await self.touch(name, now_ms=self.now_ms())

    async def touch(self, name: str, *, now_ms: int) -> None:
        """Records that the image is in use, at most once every few minutes."""
        if abs(now_ms - self._touched.get(name, 0)) < _TOUCH_INTERVAL_MS:
            return
        # containerd 1.7 and 2.x crash on a request without a target, even though the mask excludes the target.
        image = images_pb2.Image(name=name, labels={USED_AT: str(now_ms)}, target=types_pb2.Descriptor())
        request = images_pb2.UpdateImageRequest(image=image)
        request.update_mask.paths.append(f"labels.{USED_AT}")
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.images.Update, request)
        if len(self._touched) >= _CACHE_MAX:
            self._touched.clear()
        self._touched[name] = now_ms

    def blob_lock(self, digest: str) -> asyncio.Lock:
        """Returns the lock to hold while a blob is written: containerd allows only one writer."""
        return self._blobs.setdefault(digest, asyncio.Lock())

    def forget(self, digest: str) -> None:
        """Drops the cached image, because its snapshot turned out to be gone."""
        self._resolved = {key: image for key, image in self._resolved.items() if image.digest != digest}

    @contextlib.asynccontextmanager
    async def view(self, image: ResolvedImage) -> AsyncIterator[Sequence[types_pb2.Mount]]:
        """Yields the mounts of a temporary, read-only snapshot of the image. Raises
        FailedPrecondition(ImageMissing)."""
        if not image.chain_id:
            yield ()
            return
        key = f"view-{uuid.uuid4()}"
        async with self._client.lease():
            request = snapshots_pb2.ViewSnapshotRequest(snapshotter=self.snapshotter, key=key, parent=image.chain_id)
            try:
                mounts = (await self._client.call(self._client.snapshots.View, request)).mounts
            except NotFound:
                self.forget(image.digest)
                raise FailedPrecondition(f"the image {image.name} is not unpacked", reason="ImageMissing") from None
            try:
                yield mounts
            finally:
                await self._remove_snapshot(key)

    async def account_files(self, image: ResolvedImage) -> tuple[str, str]:
        """Returns the text of an image's /etc/passwd and /etc/group, read once. Raises as `view` does."""
        if image.chain_id in self._accounts:
            return self._accounts[image.chain_id]
        async with self.view(image) as mounts:
            passwd = await asyncio.to_thread(users.read_from_mounts, mounts, "/etc/passwd")
            group = await asyncio.to_thread(users.read_from_mounts, mounts, "/etc/group")
        if len(self._accounts) >= _CACHE_MAX:
            self._accounts.clear()
        self._accounts[image.chain_id] = (passwd, group)
        return passwd, group

    async def _resolve(self, name: str, target: types_pb2.Descriptor) -> ResolvedImage:
        """Reads an image's manifest and config, and unpacks its layers if needed. Raises Corrupt."""
        manifest_digest, document = await self._manifest(target.digest)
        try:
            config_descriptor, layers = archive.parse_manifest(document)
            config_digest = str(config_descriptor["digest"])
            image = archive.parse_config(await content.read_blob(self._client, config_digest))
        except BadArchive as error:
            raise Corrupt(f"the image {name} is damaged: {error}", remedy="import the image again") from None
        if len(layers) != len(image.diff_ids):
            raise Corrupt(f"the image {name} is damaged: its layers do not match", remedy="import the image again")
        chain_id = chain_ids(image.diff_ids)[-1] if image.diff_ids else ""
        if chain_id and not await self.unpacked(chain_id):
            blobs = tuple(
                archive.Blob(str(layer.get("mediaType", archive.LAYER)), str(layer["digest"]), int(layer["size"]))
                for layer in layers
            )
            async with self._client.lease():
                await self.unpack(blobs, image.diff_ids)
                await content.set_labels(self._client, config_digest, self.snapshot_labels(image.diff_ids))
        stated = image.config.get("config")
        settings = stated if isinstance(stated, dict) else {}
        return ResolvedImage(name, target.digest, manifest_digest, chain_id, settings)

    async def _manifest(self, digest: str, *, depth: int = 0) -> tuple[str, Mapping[str, Any]]:
        """Returns the digest and document of the best local manifest for this platform."""
        document = await content.read_document(self._client, digest)
        if "manifests" not in document:
            return digest, document
        if depth == archive.INDEX_DEPTH_MAX:
            raise Corrupt("an image index is nested too deeply")
        try:
            candidates = archive.choose_platform(document["manifests"], self._platform)
        except BadArchive as error:
            raise Corrupt(f"{digest}: {error}") from None
        missing: CloudlessError = InvalidArgument(
            f"the image has no manifest for {self._platform.os}/{self._platform.architecture}", reason="ImagePlatform"
        )
        for number, candidate in enumerate(candidates):
            try:
                return await self._manifest(str(candidate["digest"]), depth=depth + 1)
            except (NotFound, InvalidArgument) as error:
                missing = missing if number else error
        raise missing

    async def _describe(self, image: images_pb2.Image) -> Image:
        """Returns the image with its manifest's digest and size; an incomplete image has size 0."""
        digest, size = image.target.digest, 0
        try:
            digest, document = await self._manifest(image.target.digest)
            config, layers = archive.parse_manifest(document)
            size = sum(int(descriptor["size"]) for descriptor in (config, *layers))
        except (CloudlessError, BadArchive) as error:  # an incomplete image is still listed
            log.debug("image.incomplete", image=image.name, cause=str(error))
        return Image(image.name, digest, size, used_at_ms=used_at_ms(image.labels), pinned=PINNED in image.labels)

    async def _store(self, image: archive.ArchivedImage, file: object) -> None:
        """Writes an archived image's blobs and signatures to the content store, and unpacks it."""
        for layer in image.layers:
            await self._write(layer, file, labels={})
        await self._write(image.config, file, labels=self.snapshot_labels(image.diff_ids))
        references = {"containerd.io/gc.ref.content.config": image.config.digest}
        references |= {f"containerd.io/gc.ref.content.l.{n}": layer.digest for n, layer in enumerate(image.layers)}
        await self._write(image.manifest, file, labels=references)
        below = image.manifest
        for index in reversed(image.indexes):  # write each referrer after its target
            await self._write(index, file, labels={"containerd.io/gc.ref.content.m.0": below.digest})
            below = index
        if image.signatures:
            known = await self.signatures.signatures(image.target.digest)
            await self.signatures.keep(image.target.digest, (*image.signatures, *known))
        await self.unpack(image.layers, image.diff_ids)

    async def _write(self, blob: archive.Blob, file: Any, *, labels: Mapping[str, str]) -> None:
        """Writes the blob from the file into the content store, while holding the blob's lock."""
        async with self.blob_lock(blob.digest):
            await content.write_blob(self._client, blob, file, labels=labels)

    async def put_name(self, name: str, manifest: archive.Blob, origin: Origin) -> None:
        """Points `name`, in all its spellings, to this manifest or index, whose content is in the store."""
        target = types_pb2.Descriptor(media_type=manifest.media_type, digest=manifest.digest, size=manifest.size)
        used = str(self.now_ms())
        image = images_pb2.Image(name=name, target=target, labels={USED_AT: used, _ORIGIN: origin})
        try:
            await self._client.call(self._client.images.Create, images_pb2.CreateImageRequest(image=image))
        except AlreadyExists:
            await self._keep_replaced(image)
            await self._retarget(image)
        listed = await self._client.call(self._client.images.List, images_pb2.ListImagesRequest())
        for other in listed.images:
            if other.name != name and other.target.digest != target.digest and _full(other.name) == _full(name):
                spelling = images_pb2.Image(name=other.name, target=target, labels=image.labels)
                await self._keep_replaced(spelling)
                with contextlib.suppress(NotFound):
                    await self._retarget(spelling)

    async def move_tag(self, tag: str, *, to: str) -> None:
        """Points a pulled tag to another stored image."""
        old, new = await self._find(tag), await self._find(to)
        if old is not None and new is not None and old.target.digest != new.target.digest:
            target = archive.Blob(new.target.media_type, new.target.digest, new.target.size)
            await self.put_name(old.name, target, Origin.PULLED)

    async def _keep_replaced(self, new: images_pb2.Image) -> None:
        """Names the image that a tag is leaving by its digest. A revision may be pinned to it, or be rolled back to."""
        with contextlib.suppress(NotFound, AlreadyExists, InvalidArgument):
            old = (await self._client.call(self._client.images.Get, images_pb2.GetImageRequest(name=new.name))).image
            if old.target.digest != new.target.digest and not new.name.startswith(_BUILT_IN):
                name = str(replace(references.parse(new.name), tag="", digest=old.target.digest))
                labels = {USED_AT: new.labels[USED_AT], _ORIGIN: old.labels.get(_ORIGIN, "")}
                kept = images_pb2.Image(name=name, target=old.target, labels=labels)
                await self._client.call(self._client.images.Create, images_pb2.CreateImageRequest(image=kept))

    async def _retarget(self, image: images_pb2.Image) -> None:
        """Points an existing image name at its new target, and updates its use and origin labels."""
        request = images_pb2.UpdateImageRequest(image=image)
        request.update_mask.paths.extend(("target", f"labels.{USED_AT}", f"labels.{_ORIGIN}"))
        await self._client.call(self._client.images.Update, request)

    async def unpack(self, layers: tuple[archive.Blob, ...], diff_ids: tuple[str, ...]) -> None:
        """Applies the layers that are not unpacked yet. Inside a lease."""
        parent = ""
        for layer, diff_id, chain in zip(layers, diff_ids, chain_ids(diff_ids), strict=True):
            await self.unpack_layer(layer, diff_id=diff_id, chain=chain, parent=parent)
            parent = chain

    async def unpack_layer(self, layer: archive.Blob, *, diff_id: str, chain: str, parent: str) -> None:
        """Unpacks one layer onto its parent, unless it is already unpacked. Call inside a lease. Raises NotFound if a
        lower layer is gone; `unpack` restores it."""
        if await self.unpacked(chain):
            return
        snapshots, key = self._client.snapshots, f"unpack-{uuid.uuid4()}"
        prepare = snapshots_pb2.PrepareSnapshotRequest(snapshotter=self.snapshotter, key=key, parent=parent)
        mounts = (await self._client.call(snapshots.Prepare, prepare)).mounts
        try:
            descriptor = types_pb2.Descriptor(media_type=layer.media_type, digest=layer.digest, size=layer.size)
            apply = diff_pb2.ApplyRequest(diff=descriptor, mounts=mounts)
            try:
                answer = await self._client.call(self._client.diff.Apply, apply, timeout=TASK_TIMEOUT_S * 10)
            except NotFound:
                raise
            except CloudlessError as error:
                if error.retryable:
                    raise
                raise InvalidArgument(
                    f"the layer {layer.digest} cannot be unpacked: {error.message}", reason="BadArchive"
                ) from None
            if answer.applied.digest != diff_id:
                raise InvalidArgument(
                    f"the content of layer {layer.digest} does not match the image's config", reason="BadArchive"
                )
            await asyncio.to_thread(_make_durable, mounts)
            commit = snapshots_pb2.CommitSnapshotRequest(snapshotter=self.snapshotter, name=chain, key=key)
            await self._client.call(snapshots.Commit, commit)
        except AlreadyExists:  # another import was faster
            await self._remove_snapshot(key)
        except BaseException:
            await self._remove_snapshot(key)
            raise

    async def _remove_snapshot(self, key: str) -> None:
        """Removes the snapshot, and only logs a failure."""
        try:
            request = snapshots_pb2.RemoveSnapshotRequest(snapshotter=self.snapshotter, key=key)
            await self._client.call(self._client.snapshots.Remove, request)
        except CloudlessError as error:  # the end of the lease also frees the snapshot
            log.debug("snapshot.kept", key=key, cause=str(error))

    async def unpacked(self, chain: str) -> bool:
        """Returns whether the snapshot with this chain id exists."""
        request = snapshots_pb2.StatSnapshotRequest(snapshotter=self.snapshotter, key=chain)
        try:
            await self._client.call(self._client.snapshots.Stat, request)
        except NotFound:
            return False
        return True

    async def folder(self) -> Path | None:
        """Returns a directory on the file system that images are unpacked to; None if snapshots are not local
        directories."""
        folder = await self._create_and_remove_snapshot()
        return nearest_existing(Path(folder)) if folder else None

    async def sweep(self) -> None:
        """Makes containerd delete orphaned snapshot data, as left by a full disk. containerd looks for such data
        whenever a snapshot is removed."""
        try:
            await self._create_and_remove_snapshot()
        except CloudlessError as error:
            log.warning("image.not_swept", cause=str(error))

    async def _create_and_remove_snapshot(self) -> str:
        """Creates a snapshot and removes it. Returns its former directory; empty if it had none."""
        key = f"passing-{uuid.uuid4()}"
        async with self._client.lease():
            request = snapshots_pb2.PrepareSnapshotRequest(snapshotter=self.snapshotter, key=key)
            mounts = (await self._client.call(self._client.snapshots.Prepare, request)).mounts
            folder = next(own_folders(mounts), "")
            await self._remove_snapshot(key)
        return folder

    def snapshot_labels(self, diff_ids: tuple[str, ...]) -> dict[str, str]:
        """Returns the labels with which an image's config protects its unpacked layers from garbage collection."""
        return {f"containerd.io/gc.ref.snapshot.{self.snapshotter}": chain_ids(diff_ids)[-1]} if diff_ids else {}


def _missing(reference: str, problem: str) -> FailedPrecondition:
    """Returns the ImageMissing error for a reference."""
    remedy = f"run `cloudlessctl image pull {reference}`, or import an archive with `cloudlessctl image import`"
    return FailedPrecondition(f"the image {reference} {problem}", reason="ImageMissing", remedy=remedy)


def _full(name: str) -> str:
    """Returns the canonical form of a name. An invalid name, which another program may have stored, is unchanged."""
    try:
        return str(references.parse(name))
    except InvalidArgument:
        return name


def _make_durable(mounts: Sequence[types_pb2.Mount]) -> None:
    """Syncs an unpacked layer's files. containerd's record of the layer survives a power cut, but unsynced files would
    stay empty permanently. A block device was synced when containerd unmounted it. Raises Unavailable."""
    for folder in own_folders(mounts):
        try:
            linux.sync_filesystem(folder)
        except OSError as error:
            raise Unavailable(
                f"cannot write an image layer to disk: {error.strerror}",
                remedy="check this node's disk and kernel log (dmesg)",
            ) from None


def own_folders(mounts: Iterable[types_pb2.Mount]) -> Iterator[str]:
    """Yields the directories that hold a snapshot's own files; none for a block device."""
    for mount in mounts:
        upper = [option.removeprefix("upperdir=") for option in mount.options if option.startswith("upperdir=")]
        yield from filter(os.path.isdir, upper or [mount.source])


def used_at_ms(labels: Mapping[str, str]) -> int:
    """Returns when an image was last used, from its labels; 0 if unknown."""
    text = labels.get(USED_AT, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) < 16 else 0


def chain_ids(diff_ids: tuple[str, ...]) -> list[str]:
    """Returns the chain id of each of the stacked layers (OCI image specification, "Layer ChainID")."""
    chains: list[str] = []
    for diff_id in diff_ids:
        chains.append(digest_of(f"{chains[-1]} {diff_id}".encode()) if chains else diff_id)
    return chains
