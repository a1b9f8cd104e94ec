"""Parses the public keys of image signers and verifies signatures against them.

The key types are those of cosign: ECDSA on a NIST curve and RSA (PKCS #1 v1.5), both over SHA-256, and Ed25519. Source:
sigstore's `pkg/signature`, `LoadVerifier`.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final, TypeAlias

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

PublicKey: TypeAlias = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey

# Why a replica does not start: its image is unsigned, or not signed by a trusted key.
SIGNATURE_MISSING: Final = "SignatureMissing"
SIGNATURE_INVALID: Final = "SignatureInvalid"

_CURVES: Final = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_RSA_BITS: Final = (2048, 8192)


class BadKey(ValueError):
    """The key cannot verify signatures. The message says why, and never contains the key."""


@lru_cache(256)
def public_key(pem: str) -> PublicKey:
    """Parses a PEM text of exactly one public key. Raises BadKey."""
    if "PRIVATE KEY" in pem:
        raise BadKey("this is a private key: use the public key, and replace this key pair, which is now exposed")
    if pem.count("-----BEGIN ") != 1:
        raise BadKey("expected exactly one public key in PEM format (-----BEGIN PUBLIC KEY-----)")
    try:
        key = serialization.load_pem_public_key(pem.encode())
    except (ValueError, UnsupportedAlgorithm):
        raise BadKey("expected exactly one public key in PEM format (-----BEGIN PUBLIC KEY-----)") from None
    if isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, _CURVES):
        return key
    if isinstance(key, rsa.RSAPublicKey):
        if not _RSA_BITS[0] <= key.key_size <= _RSA_BITS[1]:
            raise BadKey(f"an RSA key must have {_RSA_BITS[0]} to {_RSA_BITS[1]} bits, but this one has {key.key_size}")
        return key
    if isinstance(key, ed25519.Ed25519PublicKey):
        return key
    raise BadKey("unsupported key type: use ECDSA (P-256), RSA or Ed25519")


def is_by(pem: str, data: bytes, signature: bytes) -> bool:
    """Returns whether the signature of `data` verifies with this key; False for an invalid key."""
    try:
        key = public_key(pem)
        if isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(signature, data, ec.ECDSA(hashes.SHA256()))
        elif isinstance(key, rsa.RSAPublicKey):
            key.verify(signature, data, padding.PKCS1v15(), hashes.SHA256())
        else:
            key.verify(signature, data)
    except (InvalidSignature, BadKey):
        return False
    return True
