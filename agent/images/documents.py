"""Parses image manifests, indexes and configs (OCI image specification 1.1, and Docker's equivalents). Pure.

The input is untrusted and is read with limits.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"
MANIFESTS = (MANIFEST, "application/vnd.docker.distribution.manifest.v2+json")
INDEXES = (INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")

DOCUMENT_BYTES_MAX = 4 * 2**20
INDEX_DEPTH_MAX = 4
LAYERS_MAX = 500  # about the limit of overlayfs
IMAGES_MAX = 100
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")


class BadDocument(ValueError):
    """The document is invalid; the message says why."""


@dataclass(frozen=True, slots=True)
class Platform:
    """Names a platform as OCI does: `amd64`, `arm64`, `arm` with variant `v7`."""

    architecture: str
    os: str = "linux"
    variant: str = ""

    def __str__(self) -> str:
        return "/".join(part for part in (self.os, self.architecture, self.variant) if part)


@dataclass(frozen=True, slots=True)
class ImageManifest:
    """Holds an image's parsed config and layer digests, independent of how they are stored."""

    config: Mapping[str, Any]
    diff_ids: tuple[str, ...]  # digests of the unpacked layers, lowest first


def parse_document(data: bytes) -> Mapping[str, Any]:
    """Parses a JSON object. Raises BadDocument."""
    try:
        document = json.loads(data)
    except ValueError, RecursionError:
        raise BadDocument("a document is not JSON") from None
    if not isinstance(document, dict):
        raise BadDocument("a document is not a JSON object")
    return document


def parse_manifest(document: Mapping[str, object]) -> tuple[Mapping[str, Any], tuple[Mapping[str, Any], ...]]:
    """Returns the validated config and layer descriptors of a manifest. Raises BadDocument."""
    layers = document.get("layers")
    if not isinstance(layers, list) or len(layers) > LAYERS_MAX:
        raise BadDocument("a manifest has no layer list, or too many layers")
    return check_descriptor(document.get("config")), tuple(check_descriptor(layer) for layer in layers)


def parse_config(data: bytes) -> ImageManifest:
    """Parses an image's config document, and validates its layers' digests. Raises BadDocument."""
    document = parse_document(data)
    rootfs = document.get("rootfs")
    diff_ids = rootfs.get("diff_ids") if isinstance(rootfs, dict) else None
    if not isinstance(diff_ids, list) or len(diff_ids) > LAYERS_MAX:
        raise BadDocument("an image's config has no list of layers")
    return ImageManifest(document, tuple(check_digest(diff_id) for diff_id in diff_ids))


def check_digest(value: object) -> str:
    """Returns the value if it is a well-formed sha256 digest, and otherwise raises BadDocument."""
    if not isinstance(value, str) or not _DIGEST.fullmatch(value):
        raise BadDocument("a digest is not sha256")
    return value


def check_descriptor(value: object) -> Mapping[str, Any]:
    """Returns the descriptor if its digest, size and media type are well-formed, or raises BadDocument."""
    if not isinstance(value, dict):
        raise BadDocument("a descriptor is missing")
    check_digest(value.get("digest"))
    size = value.get("size")
    if not isinstance(size, int) or isinstance(size, bool) or not 0 <= size < 2**50:
        raise BadDocument("a descriptor has no size")
    if not isinstance(value.get("mediaType", ""), str):
        raise BadDocument("a descriptor has no media type")
    return value


def choose_platform(manifests: object, platform: Platform) -> list[Mapping[str, object]]:
    """Returns the descriptors of an index that this platform can run, the best first. Raises BadDocument."""
    if not isinstance(manifests, list):
        raise BadDocument("an index has no manifests")
    ranked: list[tuple[int, Mapping[str, Any]]] = []
    for entry in manifests[:IMAGES_MAX]:
        descriptor = check_descriptor(entry)
        wanted = descriptor.get("platform")
        if not isinstance(wanted, dict):
            ranked.append((_UNSTATED, descriptor))
        elif wanted.get("os") == platform.os and wanted.get("architecture") == platform.architecture:
            variant = wanted.get("variant", "")
            rank = _variant_rank(variant if isinstance(variant, str) else "", platform)
            if rank is not None:
                ranked.append((rank, descriptor))
    return [descriptor for _, descriptor in sorted(ranked, key=lambda pair: pair[0])]


_UNSTATED = 50  # ranks below a stated match
_ANOTHER_VARIANT = 90


def _variant_rank(variant: str, platform: Platform) -> int | None:
    """Ranks a variant of the device's architecture, 0 being the best; None: it cannot run. A 32-bit ARM device runs its
    own and older variants, and prefers the newest."""
    if variant == platform.variant:
        return 0
    if platform.architecture == "arm":
        own, other = _arm_version(platform.variant or "v7"), _arm_version(variant or "v7")
        return None if other > own else 1 + own - other
    return 1 if not variant or not platform.variant else _ANOTHER_VARIANT


def _arm_version(variant: str) -> int:
    """Returns the number in an ARM variant such as `v7`, or 99 if it has none."""
    digits = variant.removeprefix("v")
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < 3 else 99


def digest_of(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()
