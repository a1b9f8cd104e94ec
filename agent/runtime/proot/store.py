"""Stores the images of a node without containerd. They stay packed; each container unpacks its own copy.

ROOT/index.json           the names (see `FORMAT`)
ROOT/blobs/<hex>          manifests, configs and layers, verified when they arrive; `<hex>.part` is still arriving
ROOT/signatures/<hex>     by the digest that they sign
"""

import asyncio
import contextlib
import dataclasses
import hashlib
import json
import os
import uuid
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.agent.images import reference as references
from cloudless.agent.images.archive_import import check_space
from cloudless.agent.images.documents import BadDocument, parse_config
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.reference import reference_candidates
from cloudless.agent.images.simplesigning import Signed, decode, encode
from cloudless.agent.images.this_platform import this_platform
from cloudless.agent.runtime.containerd.image_store import archive
from cloudless.agent.runtime.process.state import delete
from cloudless.agent.runtime.proot.unpack import Layer, unpack
from cloudless.agent.runtime_api import BLOB_NOT_FOUND, Image, ImageBlob
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.host.files import put_in_place, write_private

log = structlog.get_logger(__name__)

FORMAT: Final = 1
_PIECE: Final = 2**20
_TOUCH_INTERVAL_MS: Final = 5 * 60_000
_PARTIAL_KEPT_S: Final = 24 * 3600
_BUILT_IN: Final = "builtin.cloudless.invalid/"


@dataclass(frozen=True, slots=True)
class StoredImage:
    """Describes a stored image. `documents`: the digests from the name's target, an index or a manifest, down to this
    platform's manifest."""

    documents: tuple[str, ...]
    config: str
    layers: tuple[str, ...]
    size_bytes: int
    origin: str
    used_at_ms: int = 0

    @property
    def target(self) -> str:
        return self.documents[0]

    @property
    def manifest(self) -> str:
        return self.documents[-1]

    @property
    def blobs(self) -> tuple[str, ...]:
        return (*self.documents, self.config, *self.layers)


class ImageStore:
    """Implements `pins.OriginStore` and `trust.SignatureStore`. Event loop only. `now_ms` is the wall clock."""

    def __init__(self, root: Path, *, now_ms: Callable[[], int]) -> None:
        self.root = root
        self._now_ms = now_ms
        self._images: dict[str, StoredImage] = {}
        self._held: Counter[str] = Counter()  # blobs that are being written or read
        self._saving = asyncio.Lock()

    def load(self) -> None:
        """Creates the directories and reads the index. Blocks. Raises FailedPrecondition for the index of a newer
        release."""
        for name in ("blobs", "signatures"):
            (self.root / name).mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in self.root.glob("trial-*"):
            delete(leftover)
        try:
            index = json.loads((self.root / "index.json").read_bytes())
            if index["format"] != FORMAT:
                raise FailedPrecondition(f"{self.root} was written by a newer agent", remedy="upgrade the agent")
            self._images = {
                name: StoredImage(**entry | {key: tuple(entry[key]) for key in ("documents", "layers")})
                for name, entry in index["images"].items()
            }
        except FileNotFoundError:
            return
        except (ValueError, KeyError, TypeError) as error:
            log.warning("images.index_damaged", path=str(self.root), cause=str(error), remedy="import images again")

    def path(self, digest: str) -> Path:
        return self.root / "blobs" / digest.removeprefix("sha256:")

    @contextlib.contextmanager
    def holding(self, digests: Iterable[str]) -> Iterator[None]:
        """Keeps these blobs from being deleted."""
        held = Counter(digests)
        self._held += held
        try:
            yield
        finally:
            self._held -= held

    def find(self, reference: str) -> tuple[str, StoredImage] | None:
        """Returns the stored name and its image, or None. As in Docker, NAME@DIGEST also finds an image stored under a
        tag."""
        names = reference_candidates(reference)
        if name := next((candidate for candidate in names if candidate in self._images), ""):
            return name, self._images[name]
        digest = reference.partition("@")[2]
        same = ((name, image) for name, image in self._images.items() if digest in (image.target, image.manifest))
        return next((pair for pair in same if _repository(pair[0]) == _repository(reference)), None)

    def get(self, reference: str) -> StoredImage:
        """Returns the stored image. Raises FailedPrecondition (ImageMissing)."""
        if (found := self.find(reference)) is None:
            remedy = f"run `cloudlessctl image pull {reference}`, or import an archive with `cloudlessctl image import`"
            raise FailedPrecondition(f"the image {reference} is not on this node", reason="ImageMissing", remedy=remedy)
        return found[1]

    def contents(self, image: StoredImage) -> tuple[Mapping[str, Any], list[Layer]]:
        """Returns the `config` object of the image's config, and its layers. Blocks. Raises OSError, BadDocument."""
        parsed = parse_config(self.path(image.config).read_bytes())
        settings = parsed.config.get("config")
        layers = [Layer(self.path(digest), diff) for digest, diff in zip(image.layers, parsed.diff_ids, strict=True)]
        return settings if isinstance(settings, dict) else {}, layers

    async def present(self, reference: str) -> bool:
        """Returns whether the image is known and all its blobs are on disk."""
        found = self.find(reference)
        return found is not None and all(self.path(digest).exists() for digest in found[1].blobs)

    async def target(self, reference: str) -> str:
        return found[1].target if (found := self.find(reference)) else ""

    async def manifest_digest(self, reference: str) -> str:
        return self.get(reference).manifest

    async def origin(self, reference: str) -> Origin:
        return Origin(found[1].origin) if (found := self.find(reference)) else Origin.UNKNOWN

    async def move_tag(self, tag: str, *, to: str) -> None:
        """Points the tag at the image stored as `to`, and does nothing if either is missing."""
        if (old := self.find(tag)) and (new := self.find(to)):
            await self.name({old[0]: dataclasses.replace(new[1], origin=Origin.PULLED)})

    async def signatures(self, digest: str) -> Sequence[Signed]:
        """Returns the stored signatures of the digest, or none if their file is missing or malformed."""
        try:
            return decode(await asyncio.to_thread(self._signatures(digest).read_bytes))
        except FileNotFoundError, BadDocument:
            return ()

    async def keep(self, digest: str, signatures: Sequence[Signed]) -> None:
        """Stores the signatures of a manifest or index, if that is in the store."""
        if self.path(digest).exists():
            await asyncio.to_thread(write_private, self._signatures(digest), encode(signatures))

    def _signatures(self, digest: str) -> Path:
        """Returns the path of the file that stores the digest's signatures."""
        return self.root / "signatures" / self.path(digest).name

    def images(self) -> list[Image]:
        return [_described(name, image) for name, image in sorted(self._images.items())]

    async def name(self, images: Mapping[str, StoredImage]) -> None:
        """Names images whose blobs are stored. An image that loses its tag keeps its digest as a name, because a
        revision may be pinned to it."""
        for name, image in images.items():
            while (old := self.find(name)) and "@" not in name:
                del self._images[old[0]]
                if old[1].target != image.target and not name.startswith(_BUILT_IN):
                    with contextlib.suppress(InvalidArgument):
                        by_digest = dataclasses.replace(references.parse(name), tag="", digest=old[1].target)
                        self._images[str(by_digest)] = old[1]
            self._images[name] = dataclasses.replace(image, used_at_ms=self._now_ms())
        await self._save()
        self.sweep()

    async def touch(self, reference: str) -> None:
        """Updates the image's last-use time and saves the index, unless it is recent."""
        if (found := self.find(reference)) and abs(self._now_ms() - found[1].used_at_ms) > _TOUCH_INTERVAL_MS:
            self._images[found[0]] = dataclasses.replace(found[1], used_at_ms=self._now_ms())
            with contextlib.suppress(ResourceExhausted):
                await self._save()

    async def prune(self, keep: Iterable[str], *, unused_for_ms: int, enough: Callable[[], bool] | None) -> list[Image]:
        """Removes unused images, the longest unused first, until there is `enough` space."""
        kept = {found[0] for reference in keep if (found := self.find(reference))}
        removed = []
        for name, image in sorted(self._images.items(), key=lambda item: item[1].used_at_ms):
            if name in kept or image.used_at_ms > self._now_ms() - unused_for_ms or (enough and enough()):
                continue
            removed.append(_described(name, self._images.pop(name)))
            self.sweep()  # before the index is written, which needs space
        self.sweep()
        if removed:
            await self._save()
        return removed

    def sweep(self) -> None:
        """Deletes the blobs and signatures of no image, and downloads that were given up."""
        used = {self.path(digest).name for image in self._images.values() for digest in image.blobs}
        used |= {self.path(digest).name for digest in self._held}
        for path in (*(self.root / "blobs").iterdir(), *(self.root / "signatures").iterdir()):
            with contextlib.suppress(FileNotFoundError):
                recent = path.suffix == ".part" and path.stat().st_mtime > self._now_ms() / 1000 - _PARTIAL_KEPT_S
                if path.name.lstrip(".").partition(".")[0] not in used and not recent:
                    path.unlink()

    async def _save(self) -> None:
        """Writes the index of all images to `index.json`, one write at a time."""
        async with self._saving:
            index = {
                "format": FORMAT,
                "images": {n: dataclasses.asdict(image) for n, image in sorted(self._images.items())},
            }
            with full_disks():
                await asyncio.to_thread(write_private, self.root / "index.json", json.dumps(index).encode())

    async def import_archive(self, path: Path, *, reference: str = "") -> list[Image]:
        """Imports and returns the images of an archive. Idempotent. Raises InvalidArgument for a bad archive, of which
        nothing is kept, and ResourceExhausted."""
        found = await asyncio.to_thread(archive.read_archive, path, platform=this_platform(), reference=reference)
        named: dict[str, StoredImage] = {}
        try:
            with contextlib.ExitStack() as held, full_disks():
                for archived in found:
                    documents = tuple(blob.digest for blob in (*archived.indexes, archived.manifest))
                    layers = tuple(blob.digest for blob in archived.layers)
                    image = StoredImage(documents, archived.config.digest, layers, archived.size_bytes, Origin.IMPORTED)
                    held.enter_context(self.holding(image.blobs))
                    await asyncio.to_thread(self._copy, path, archived)
                    if not any(name.startswith(_BUILT_IN) for name in archived.names):
                        await asyncio.to_thread(self._try_unpacking, image)
                    if archived.signatures:
                        await self.keep(image.target, (*archived.signatures, *await self.signatures(image.target)))
                    named |= dict.fromkeys(archived.names, image)
                await self.name(named)
        finally:
            self.sweep()
        return [_described(name, image) for name, image in named.items()]

    def _copy(self, path: Path, image: archive.ArchivedImage) -> None:
        """Copies an archived image's blobs into the store, and verifies their digests."""
        with path.open("rb") as source:
            for blob in (*image.indexes, image.manifest, image.config, *image.layers):
                check_space(self.root, needed=blob.size)
                partial, hasher = self.path(blob.digest).with_suffix(f".{uuid.uuid4().hex}"), hashlib.sha256()
                try:
                    with partial.open("wb") as file:
                        for piece in archive.blob_chunks(source, blob):
                            hasher.update(piece)
                            file.write(piece)
                    if f"sha256:{hasher.hexdigest()}" != blob.digest:
                        what = f"the content of {blob.digest} does not match its digest"
                        raise InvalidArgument(what, reason="BadArchive")
                    put_in_place(partial, self.path(blob.digest))
                finally:
                    partial.unlink(missing_ok=True)

    def _try_unpacking(self, image: StoredImage) -> None:
        """Unpacks an image once and deletes the result, so that a bad archive never replaces an image that works."""
        trial = self.root / f"trial-{uuid.uuid4().hex}"
        unpack(self.contents(image)[1], trial)
        delete(trial)

    def blob(self, repository: str, digest: str) -> ImageBlob:
        """Returns a blob for other nodes, only if it belongs to an image of that repository. Raises NotFound
        (BlobNotFound)."""
        wanted = _repository(repository)
        known = any(digest in image.blobs and _repository(name) == wanted for name, image in self._images.items())
        if not known or not self.path(digest).exists():
            raise NotFound(f"no image of {repository} on this node has {digest}", reason=BLOB_NOT_FOUND)

        async def read(offset: int) -> AsyncGenerator[bytes]:
            with self.path(digest).open("rb") as file:
                while piece := await asyncio.to_thread(os.pread, file.fileno(), _PIECE, offset):
                    offset += len(piece)
                    yield piece

        return ImageBlob(self.path(digest).stat().st_size, read)


@contextlib.contextmanager
def full_disks() -> Iterator[None]:
    """Converts any OSError in the block to ResourceExhausted (DiskFull)."""
    try:
        yield
    except OSError as error:
        raise ResourceExhausted(f"cannot store the image: {error.strerror}", reason="DiskFull") from None


def _described(name: str, image: StoredImage) -> Image:
    return Image(name, image.manifest, image.size_bytes, image.used_at_ms)


def _repository(name: str) -> object:
    """Returns a key that is equal for names of the same registry and repository."""
    try:
        reference = references.parse(name)
    except InvalidArgument:
        return name
    return reference.registry.lower().removesuffix(":443"), reference.repository
