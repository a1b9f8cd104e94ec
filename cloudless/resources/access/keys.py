"""Generates WireGuard key pairs, in the base64 form of wg(8)."""

from __future__ import annotations

import base64

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey


def generate() -> str:
    """Returns a new private key."""
    return base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()


def public_of(private_key: str) -> str:
    """Returns the public key of a private key. Raises ValueError if it is not a key."""
    key = X25519PrivateKey.from_private_bytes(base64.b64decode(private_key, validate=True))
    return base64.b64encode(key.public_key().public_bytes_raw()).decode()
