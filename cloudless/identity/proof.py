"""Proves in one datagram that a node holds its enrolled key. The relay needs this because it does not use TLS."""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from cloudless.identity.keys import PrivateKey

_CONTEXT: Final = b"cloudless relay v1\n"  # domain separation
_ALGORITHM: Final = ec.ECDSA(hashes.SHA256())


def prove(key: PrivateKey, cookie: bytes) -> tuple[bytes, bytes]:
    """Signs the cookie, and returns the public key (DER SubjectPublicKeyInfo) and the signature."""
    shown = key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return shown, key.sign(_CONTEXT + cookie, _ALGORITHM)


def is_key(shown: bytes, *, key_sha256: str) -> bool:
    """Returns whether the key has this hash (hex, `keys.public_key_sha256`)."""
    return hmac.compare_digest(hashlib.sha256(shown).hexdigest(), key_sha256)


def is_proof(shown: bytes, signature: bytes, cookie: bytes) -> bool:
    """Returns whether `signature` signs the cookie with the DER-encoded EC public key `shown`."""
    try:
        key = serialization.load_der_public_key(shown)
        if not isinstance(key, ec.EllipticCurvePublicKey):
            return False
        key.verify(signature, _CONTEXT + cookie, _ALGORITHM)
    except (InvalidSignature, ValueError, UnsupportedAlgorithm):
        return False
    return True
