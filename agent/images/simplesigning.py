"""Parses and verifies cosign image signatures, with size limits. Pure.

The signatures of the manifest (or index) `sha256:X` are the layers of the manifest tagged `sha256-X.sig` in the same
repository. Each layer is a JSON document that names the signed image ("simple signing"), and an annotation on its
descriptor holds the signature of the document's bytes. Sources: cosign's SIGNATURE_SPEC.md, containers-signature(5).

Unlike cosign, this module checks the name that a signature was made for. Otherwise anyone who can push to a registry
could substitute one signed image for another that is signed with the same key.
"""

import base64
import binascii
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.images import reference as references
from cloudless.agent.images.documents import BadDocument, check_descriptor, check_digest, parse_document
from cloudless.agent.images.reference import Reference
from cloudless.core.access.signatures import is_by
from cloudless.errors import InvalidArgument

PAYLOAD: Final = "application/vnd.dev.cosign.simplesigning.v1+json"
ANNOTATION: Final = "dev.cosignproject.cosign/signature"
TYPES: Final = ("cosign container image signature", "atomic container signature")
SIGNATURES_MAX: Final = 32  # per image; later ones are ignored
PAYLOAD_BYTES_MAX: Final = 32 * 2**10
SIGNATURE_BYTES_MAX: Final = 2**10  # enough for an 8,192-bit RSA key


@dataclass(frozen=True, slots=True)
class Signed:
    """Holds a document and its unverified signature."""

    payload: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class Claim:
    """Names the image that a signed document claims to cover. `reference` is its name as the signer knew it."""

    digest: str
    reference: str


def tag_of(digest: str) -> str:
    """Returns the tag under which cosign stores the digest's signatures: `sha256-HEX.sig`."""
    return digest.replace(":", "-") + ".sig"


def parse_layers(document: Mapping[str, Any]) -> list[tuple[str, int, bytes]]:
    """Returns the digest, size and signature of each document that a manifest of signatures lists. Other layers are
    skipped. Raises BadDocument."""
    layers = document.get("layers")
    if not isinstance(layers, list):
        raise BadDocument("a signature manifest has no list of layers")
    found = []
    for layer in layers[:SIGNATURES_MAX]:
        descriptor = check_descriptor(layer)
        annotations = descriptor.get("annotations")
        signature = annotations.get(ANNOTATION) if isinstance(annotations, dict) else None
        if descriptor.get("mediaType") != PAYLOAD or not isinstance(signature, str):
            continue
        if descriptor["size"] > PAYLOAD_BYTES_MAX:
            raise BadDocument(f"a signature payload is larger than {PAYLOAD_BYTES_MAX >> 10} KiB")
        found.append((str(descriptor["digest"]), int(descriptor["size"]), _base64(signature, SIGNATURE_BYTES_MAX)))
    return found


def parse_payload(data: bytes) -> Claim:
    """Returns the image that a signed document claims to cover. Raises BadDocument."""
    critical = parse_document(data).get("critical")
    image = critical.get("image") if isinstance(critical, dict) else None
    identity = critical.get("identity") if isinstance(critical, dict) else None
    if not isinstance(critical, dict) or not isinstance(image, dict) or not isinstance(identity, dict):
        raise BadDocument("a signature payload does not specify what is signed")
    if critical.get("type") not in TYPES:
        raise BadDocument("a signature payload is not of an image signature type")
    reference = identity.get("docker-reference")
    if not isinstance(reference, str):
        raise BadDocument("a signature payload does not name the image")
    return Claim(check_digest(image.get("docker-manifest-digest")), reference)


def why_not(signatures: Iterable[Signed], keys: Sequence[str], reference: Reference, digest: str) -> str:
    """Returns why no signature by one of the keys covers this image, or "" if one does."""
    why, known = "it has no signature", False
    for signed in signatures:
        if not any(is_by(key, signed.payload, signed.signature) for key in keys):
            why = why if known else "it is not signed by any of the trusted keys"
            continue
        # Parse the document only now that a trusted key is known to have signed it.
        known, why = True, _why_other_image(signed.payload, reference, digest)
        if not why:
            return ""
    return why


def _why_other_image(payload: bytes, reference: Reference, digest: str) -> str:
    """Returns why the document does not refer to this image, or "" if it does."""
    try:
        claim = parse_payload(payload)
        named = references.parse(claim.reference)
    except BadDocument as error:
        return f"its signature cannot be used: {error}"
    except InvalidArgument:
        return "its signature names no image"
    if claim.digest != digest:
        return f"its signature is for another image, {claim.digest}"
    # A name without a tag covers the whole repository, as cosign writes it. A tagged name covers only that tag.
    tagged = ":" in claim.reference.rpartition("/")[2]
    if (named.registry, named.repository) != (reference.registry, reference.repository) or (
        tagged and reference.tag and named.tag != reference.tag
    ):
        return f"its signature is for the name {claim.reference[:200]}"
    return ""


def encode(signatures: Sequence[Signed]) -> bytes:
    """Returns a limited number of the signatures as JSON, with Base64 payloads and signatures."""
    listed = [
        {"payload": base64.b64encode(signed.payload).decode(), "signature": base64.b64encode(signed.signature).decode()}
        for signed in signatures[:SIGNATURES_MAX]
    ]
    return json.dumps({"signatures": listed}, separators=(",", ":")).encode()


def decode(data: bytes) -> tuple[Signed, ...]:
    """Parses signatures that `encode` has written. Raises BadDocument."""
    listed = parse_document(data).get("signatures")
    if not isinstance(listed, list) or not all(isinstance(entry, dict) for entry in listed):
        raise BadDocument("the cached signatures are malformed")
    return tuple(
        Signed(
            _base64(entry.get("payload"), PAYLOAD_BYTES_MAX),
            _base64(entry.get("signature"), SIGNATURE_BYTES_MAX),
        )
        for entry in listed[:SIGNATURES_MAX]
    )


def _base64(text: object, bytes_max: int) -> bytes:
    """Decodes Base64 text, and raises BadDocument if it is missing, too long or invalid."""
    if not isinstance(text, str) or len(text) > 4 * (bytes_max // 3 + 1):
        raise BadDocument("a signature is missing, or too long")
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise BadDocument("a signature is not base64") from None
