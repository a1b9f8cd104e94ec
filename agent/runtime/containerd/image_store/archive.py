"""Reads an image archive, an OCI layout or the output of `docker save`, as a list of images.

Pure apart from reading the file. The archive is untrusted: documents are size-limited and digests are verified. The
manifest for this platform is selected. Raises InvalidArgument(reason="BadArchive").
"""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, BinaryIO

from cloudless.agent.images.documents import (
    CONFIG as CONFIG,
)
from cloudless.agent.images.documents import (
    DOCUMENT_BYTES_MAX as DOCUMENT_BYTES_MAX,
)
from cloudless.agent.images.documents import (
    IMAGES_MAX,
    LAYERS_MAX,
    check_descriptor,
)
from cloudless.agent.images.documents import (
    INDEX as INDEX,
)
from cloudless.agent.images.documents import (
    INDEX_DEPTH_MAX as INDEX_DEPTH_MAX,
)
from cloudless.agent.images.documents import (
    INDEXES as INDEXES,
)
from cloudless.agent.images.documents import (
    LAYER as LAYER,
)
from cloudless.agent.images.documents import (
    MANIFEST as MANIFEST,
)
from cloudless.agent.images.documents import (
    MANIFESTS as MANIFESTS,
)
from cloudless.agent.images.documents import (
    ImageManifest as ImageManifest,
)
from cloudless.agent.images.documents import (
    Platform as Platform,
)
from cloudless.agent.images.documents import (
    choose_platform as choose_platform,
)
from cloudless.agent.images.documents import (
    digest_of as digest_of,
)
from cloudless.agent.images.documents import (
    parse_config as parse_config,
)
from cloudless.agent.images.documents import (
    parse_document as parse_document,
)
from cloudless.agent.images.documents import (
    parse_manifest as parse_manifest,
)
from cloudless.agent.images.simplesigning import Signed, parse_layers
from cloudless.agent.runtime.containerd.image_store.tarindex import BadArchive, Member, TarIndex, read_bytes, read_index
from cloudless.errors import InvalidArgument

_CHUNK = 2**20
# The annotations with which `cosign save` marks entries that are not images.
_SIGNATURES = "dev.cosignproject.cosign/sigs"
_ATTESTATIONS = "dev.cosignproject.cosign/atts"
# a name with an optional tag and digest, as in the distribution specification, host and port included
_REFERENCE = re.compile(
    r"[A-Za-z0-9][A-Za-z0-9._-]*(:[0-9]{1,5})?(/[A-Za-z0-9][A-Za-z0-9._-]*)*(:[A-Za-z0-9_][A-Za-z0-9._-]{0,127})?"
    r"(@sha256:[0-9a-f]{64})?"
)


@dataclass(frozen=True, slots=True)
class Blob:
    """Holds bytes for the content store: either in memory or as a part of the archive."""

    media_type: str
    digest: str
    size: int
    data: bytes | None = None
    offset: int = 0  # the offset in the archive, used when `data` is None


@dataclass(frozen=True, slots=True)
class ArchivedImage:
    names: tuple[str, ...]
    manifest: Blob
    config: Blob
    layers: tuple[Blob, ...]  # the lowest first
    diff_ids: tuple[str, ...]
    indexes: tuple[Blob, ...] = ()  # the indexes that led to the manifest, outermost first
    signatures: tuple[Signed, ...] = ()  # all signatures in the archive, unverified

    @property
    def target(self) -> Blob:
        """Returns the manifest or index that the image's name points to."""
        return (*self.indexes, self.manifest)[0]

    @property
    def size_bytes(self) -> int:
        return self.config.size + sum(layer.size for layer in self.layers)


def read_archive(path: Path, *, platform: Platform, reference: str = "") -> tuple[ArchivedImage, ...]:
    """Returns the images of an archive. `reference` overrides the name of an archive's only image."""
    if reference and not valid_reference(reference):
        raise InvalidArgument(f"{reference!r} is not an image reference", reason="BadReference")
    try:
        with path.open("rb") as file:
            index = read_index(file, total_bytes=path.stat().st_size)
            images = tuple(_images(file, index, platform))
            return _named(images, reference)
    except OSError as error:
        raise InvalidArgument(f"cannot read the archive: {error.strerror}", reason="BadArchive") from None
    except BadArchive as error:
        raise InvalidArgument(
            f"the file is not an image archive: {error}",
            reason="BadArchive",
            remedy="export the image with `docker save` or as an OCI archive",
        ) from None


def blob_chunks(file: BinaryIO, blob: Blob, *, start: int = 0) -> Iterator[bytes]:
    """Yields the bytes of a blob from `start`, in pieces of 1 MiB. Raises InvalidArgument if the archive got
    shorter."""
    if blob.data is not None:
        yield blob.data[start:]
        return
    position, end = blob.offset + start, blob.offset + blob.size
    while position < end:
        file.seek(position)
        piece = file.read(min(_CHUNK, end - position))
        if not piece:
            raise InvalidArgument("the archive was truncated while it was being read", reason="BadArchive")
        yield piece
        position += len(piece)


def valid_reference(reference: str) -> bool:
    return len(reference) <= 255 and _REFERENCE.fullmatch(reference) is not None


def _images(file: BinaryIO, index: TarIndex, platform: Platform) -> Iterator[ArchivedImage]:
    """Yields the images of an OCI layout or a `docker save` archive, or raises `BadArchive`."""
    if "index.json" in index:
        document = parse_document(read_bytes(file, index.find("index.json"), limit=DOCUMENT_BYTES_MAX))
        manifests = document.get("manifests")
        if not isinstance(manifests, list) or len(manifests) > IMAGES_MAX:
            raise BadArchive("index.json lists no images, or too many")
        by_name: dict[tuple[str, ...], list[Mapping[str, Any]]] = {}
        signatures: list[Signed] = []
        for entry in manifests:
            kind = _annotation(check_descriptor(entry), "kind")
            if kind == _SIGNATURES:
                signatures += _signatures(file, index, entry)
            elif kind != _ATTESTATIONS:
                by_name.setdefault(_annotated_names(entry), []).append(entry)
        for names, entries in by_name.items():
            image = _oci_image(file, index, names, entries, platform, indexes=())
            yield replace(image, signatures=tuple(signatures))
    elif "manifest.json" in index:
        yield from _docker_images(file, index)
    else:
        raise BadArchive("it has neither index.json nor manifest.json")


def _annotation(descriptor: Mapping[str, object], key: str) -> str:
    annotations = descriptor.get("annotations")
    value = annotations.get(key) if isinstance(annotations, dict) else None
    return value if isinstance(value, str) else ""


def _annotated_names(descriptor: Mapping[str, object]) -> tuple[str, ...]:
    """Returns the first valid image name in the annotations as a tuple of one, or an empty tuple."""
    for key in ("io.containerd.image.name", "org.opencontainers.image.ref.name"):
        name = _annotation(descriptor, key)
        # A bare tag, as some tools write, is not an image name.
        if valid_reference(name) and re.search("[:/]", name):
            return (name,)
    return ()


def _signatures(file: BinaryIO, index: TarIndex, descriptor: Mapping[str, object]) -> Iterator[Signed]:
    """Yields the image signatures that `cosign save` stores in the archive."""
    manifest = _document(file, index, descriptor).data
    assert manifest is not None
    for digest, size, signature in parse_layers(parse_document(manifest)):
        payload = _document(file, index, {"digest": digest, "size": size}).data
        assert payload is not None
        yield Signed(payload, signature)


def _oci_image(
    file: BinaryIO,
    index: TarIndex,
    names: tuple[str, ...],
    entries: object,
    platform: Platform,
    *,
    indexes: tuple[Blob, ...],
) -> ArchivedImage:
    """Reads the first usable image for this platform among an index's entries. Raises BadArchive if there is none."""
    if len(indexes) > INDEX_DEPTH_MAX:
        raise BadArchive("an index is nested too deeply")
    candidates = choose_platform(entries, platform)
    refused = BadArchive(f"it has no image for {platform.os}/{platform.architecture}")
    for number, candidate in enumerate(candidates):
        try:
            return _image_of(file, index, names, candidate, platform, indexes=indexes)
        except BadArchive as error:  # a manifest that names no platform may be for a different platform
            refused = refused if number else error
    raise refused


def _image_of(
    file: BinaryIO,
    index: TarIndex,
    names: tuple[str, ...],
    descriptor: Mapping[str, object],
    platform: Platform,
    *,
    indexes: tuple[Blob, ...],
) -> ArchivedImage:
    """Reads the image that a descriptor points to, descending into an index."""
    blob = _document(file, index, descriptor)
    assert blob.data is not None
    document = parse_document(blob.data)
    if "manifests" in document:
        outer = replace(blob, media_type=blob.media_type if blob.media_type in INDEXES else INDEX)
        return _oci_image(file, index, names, document["manifests"], platform, indexes=(*indexes, outer))
    config_descriptor, layer_descriptors = parse_manifest(document)
    config = _document(file, index, config_descriptor)
    assert config.data is not None
    parsed = parse_config(config.data)
    _check_architecture(parsed.config, platform)
    layers = tuple(_layer(index, descriptor) for descriptor in layer_descriptors)
    if len(layers) != len(parsed.diff_ids):
        raise BadArchive("manifest and config do not list the same layers")
    media_type = blob.media_type if blob.media_type in MANIFESTS else MANIFEST
    manifest = Blob(media_type, blob.digest, blob.size, blob.data)
    return ArchivedImage(names, manifest, config, layers, parsed.diff_ids, indexes)


def _check_architecture(config: Mapping[str, object], platform: Platform) -> None:
    """Raises BadArchive if the image's config names another OS or architecture than the platform."""
    if config.get("os", platform.os) != platform.os or config.get("architecture") not in (
        None,
        "",
        platform.architecture,
    ):
        raise BadArchive(
            f"its image is for {config.get('os')}/{config.get('architecture')}, this node is "
            f"{platform.os}/{platform.architecture}"
        )


def _blob_name(descriptor: Mapping[str, object]) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def _document(file: BinaryIO, index: TarIndex, descriptor: Mapping[str, object]) -> Blob:
    """Reads a small blob into memory, and checks its size and digest."""
    member = index.find(_blob_name(descriptor))
    data = read_bytes(file, member, limit=DOCUMENT_BYTES_MAX)
    if len(data) != descriptor["size"] or digest_of(data) != descriptor["digest"]:
        raise BadArchive(f"the content of {descriptor['digest']} does not match its digest")
    return Blob(str(descriptor.get("mediaType", "")), str(descriptor["digest"]), len(data), data)


def _layer(index: TarIndex, descriptor: Mapping[str, object]) -> Blob:
    """Locates a layer in the archive and checks its size, without reading it."""
    member = index.find(_blob_name(descriptor))
    if member.size != descriptor["size"]:
        raise BadArchive(f"the size of layer {descriptor['digest']} does not match its manifest")
    media_type = str(descriptor.get("mediaType", "")) or LAYER
    return Blob(media_type, str(descriptor["digest"]), member.size, offset=member.offset)


def _docker_images(file: BinaryIO, index: TarIndex) -> Iterator[ArchivedImage]:
    """Yields each image of `docker save` output, with hashed layers and a generated OCI manifest."""
    data = read_bytes(file, index.find("manifest.json"), limit=DOCUMENT_BYTES_MAX)
    try:
        entries = json.loads(data)
    except ValueError, RecursionError:
        raise BadArchive("manifest.json is not JSON") from None
    if not isinstance(entries, list) or not 0 < len(entries) <= IMAGES_MAX:
        raise BadArchive("manifest.json lists no images, or too many")
    hashed: dict[Member, Blob] = {}
    for entry in entries:
        if not isinstance(entry, dict) or not isinstance(entry.get("Config"), str):
            raise BadArchive("manifest.json has an image without a config")
        names, files = entry.get("RepoTags") or [], entry.get("Layers")
        if not isinstance(files, list) or len(files) > LAYERS_MAX or not all(isinstance(layer, str) for layer in files):
            raise BadArchive("manifest.json has an image without layers")
        if not isinstance(names, list) or not all(isinstance(n, str) and valid_reference(n) for n in names):
            raise BadArchive("manifest.json has a bad name")
        config_data = read_bytes(file, index.find(entry["Config"]), limit=DOCUMENT_BYTES_MAX)
        parsed = parse_config(config_data)
        layers = []
        for name in files:
            member = index.find(name)
            if member not in hashed:
                hashed[member] = _hashed_layer(file, member)
            layers.append(hashed[member])
        if len(layers) != len(parsed.diff_ids):
            raise BadArchive("manifest.json and the config do not list the same layers")
        config = Blob(CONFIG, digest_of(config_data), len(config_data), config_data)
        manifest_data = _manifest_of(config, layers)
        manifest = Blob(MANIFEST, digest_of(manifest_data), len(manifest_data), manifest_data)
        yield ArchivedImage(tuple(names), manifest, config, tuple(layers), parsed.diff_ids)


def _manifest_of(config: Blob, layers: list[Blob]) -> bytes:
    def descriptor(blob: Blob) -> dict[str, object]:
        return {"mediaType": blob.media_type, "digest": blob.digest, "size": blob.size}

    document = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": descriptor(config),
        "layers": [descriptor(layer) for layer in layers],
    }
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def _hashed_layer(file: BinaryIO, member: Member) -> Blob:
    """Returns the layer's blob with its computed SHA-256 digest and detected compression."""
    file.seek(member.offset)
    compressed = file.read(2) == b"\x1f\x8b"
    blob = Blob(f"{LAYER}+gzip" if compressed else LAYER, "", member.size, offset=member.offset)
    digest = hashlib.sha256()
    for piece in blob_chunks(file, blob):
        digest.update(piece)
    return replace(blob, digest=f"sha256:{digest.hexdigest()}")


def _named(images: tuple[ArchivedImage, ...], reference: str) -> tuple[ArchivedImage, ...]:
    """Returns the images, applying `reference` as the name of an only one. Raises if there is none, or one has no
    name."""
    if reference:
        if len(images) != 1:
            raise BadArchive(f"it holds {len(images)} images; a reference can name only one")
        return (replace(images[0], names=(reference,)),)
    if not images:
        raise BadArchive("it holds no image")
    for image in images:
        if not image.names:
            raise InvalidArgument(
                "the archive does not name its image", reason="BadReference", remedy="give it a name with --reference"
            )
    return images
