"""Signs test images as `cosign sign --key` does, and stores the signatures in a registry."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Sequence
from typing import Any

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from cloudless.testing.fixtures.registry import MANIFEST, RemoteImage, descriptor, digest_of

_PAYLOAD = "application/vnd.dev.cosign.simplesigning.v1+json"


class ImageSigner:
    """One key pair: `ecdsa`, `rsa` or `ed25519`."""

    def __init__(self, kind: str = "ecdsa") -> None:
        makes: dict[str, Callable[[], Any]] = {
            "ecdsa": lambda: ec.generate_private_key(ec.SECP256R1()),
            "rsa": lambda: rsa.generate_private_key(65537, 2048),
            "ed25519": ed25519.Ed25519PrivateKey.generate,
        }
        self._key = makes[kind]()
        self.public_pem: str = (
            self._key.public_key()
            .public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
            .decode()
        )

    def sign(self, data: bytes) -> bytes:
        if isinstance(self._key, ec.EllipticCurvePrivateKey):
            return self._key.sign(data, ec.ECDSA(hashes.SHA256()))
        if isinstance(self._key, rsa.RSAPrivateKey):
            return self._key.sign(data, padding.PKCS1v15(), hashes.SHA256())
        signature: bytes = self._key.sign(data)
        return signature

    def statement(self, reference: str, digest: str) -> tuple[bytes, bytes]:
        """The document that binds `digest` to `reference` (`registry/repository`), and its signature."""
        data = payload(reference, digest)
        return data, self.sign(data)


def payload(reference: str, digest: str, **critical: Any) -> bytes:
    said = {
        "identity": {"docker-reference": reference},
        "image": {"docker-manifest-digest": digest},
        "type": "cosign container image signature",
        **critical,
    }
    return json.dumps({"critical": said, "optional": None}, separators=(",", ":")).encode()


def signatures_image(statements: Sequence[tuple[bytes, bytes]]) -> RemoteImage:
    """The manifest that holds signatures. Pushing it under the tag `signature_tag(digest)` has the same result as
    cosign."""
    config = json.dumps({"architecture": "", "os": "", "config": {}, "rootfs": {"type": "layers", "diff_ids": []}})
    layers = [
        descriptor(
            data,
            _PAYLOAD,
            annotations={"dev.cosignproject.cosign/signature": base64.b64encode(signature).decode()},
        )
        for data, signature in statements
    ]
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": descriptor(config.encode(), "application/vnd.oci.image.config.v1+json"),
        "layers": layers,
    }
    blobs = {digest_of(data): data for data in (config.encode(), *(data for data, _ in statements))}
    return RemoteImage(json.dumps(manifest).encode(), blobs, [digest_of(data) for data, _ in statements])


def signature_tag(digest: str) -> str:
    return digest.replace(":", "-") + ".sig"
