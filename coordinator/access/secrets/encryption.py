"""Implements envelope encryption of secrets: AES-256-GCM with one data key per version, wrapped by a master key.

Master keys are derived (HKDF, RFC 5869) from a root key that every coordinator has and the log does not contain: the
join token signing key, or an external one (`cluster.keyring`).
The replicated state holds the number of the current master key. Each ciphertext is bound to one version of one secret.
"""

import os
from collections.abc import Callable, Mapping
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from google.protobuf.message import DecodeError

from cloudless.api.v1 import secret_pb2
from cloudless.coordinator.cluster.keyring import Keyring
from cloudless.core.access.master_key import SealedKey
from cloudless.core.secret import SealedData, Secret, SecretRecord
from cloudless.errors import Corrupt

_NONCE_BYTES: Final = 12  # random nonces; NIST SP 800-38D allows 2^32 per key
_KEY_BITS: Final = 256


class Envelope:
    """Encrypts and decrypts secrets. `derive` deterministically returns a 32-byte key for a purpose."""

    def __init__(self, derive: Callable[[str], bytes]) -> None:
        self._derive: Callable[[str, int], bytes] = lambda purpose, number: derive(purpose)

    @classmethod
    def of(cls, keyring: Keyring) -> Envelope:
        """Returns an envelope that derives each master key from its own root key in the keyring. Its methods also raise
        Unavailable (MasterKeyUnavailable)."""
        self = cls(keyring.derive)
        self._derive = keyring.derive
        return self

    def seal(self, secret: Secret, data: Mapping[str, bytes], *, master_key: int) -> SealedData:
        """Encrypts one version of a secret with a new data key, wrapped by master key number `master_key`."""
        message = secret_pb2.SecretData(entries=data)
        data_key = AESGCM.generate_key(bit_length=_KEY_BITS)
        sealed = _encrypt(data_key, message.SerializeToString(deterministic=True), _context(secret, "data"))
        return SealedData(sealed, self._wrap(secret, data_key, master_key), master_key)

    def open(self, record: SecretRecord) -> Mapping[str, bytes]:
        """Decrypts the data. Raises Corrupt (SecretUnreadable), which reveals nothing about the data."""
        plain = _decrypt(self.data_key(record), record.sealed.data, record.secret, "data")
        try:
            return dict(secret_pb2.SecretData.FromString(plain).entries)
        except DecodeError:
            raise _unreadable(record.secret) from None

    def rewrapped(self, record: SecretRecord, *, master_key: int) -> bytes:
        """Returns the record's data key under another master key; its data stays as it is. Raises as `open`."""
        return self._wrap(record.secret, self.data_key(record), master_key)

    def _wrap(self, secret: Secret, data_key: bytes, number: int) -> bytes:
        return _encrypt(self._master_key(number), data_key, _context(secret, f"key/{number}"))

    def data_key(self, record: SecretRecord) -> bytes:
        """Decrypts and returns the record's data key. Raises as `open`."""
        sealed = record.sealed
        return _decrypt(self._master_key(sealed.master_key), sealed.data_key, record.secret, f"key/{sealed.master_key}")

    def seal_key(self, key: bytes, *, name: str, namespace: str, master_key: int) -> SealedKey:
        """Encrypts the key under that master key, bound to its name and namespace."""
        context = _key_context(name, namespace, master_key)
        return SealedKey(name, namespace, _encrypt(self._master_key(master_key), key, context), master_key)

    def open_key(self, sealed: SealedKey) -> bytes:
        """Decrypts a sealed key. Raises Corrupt (KeyUnreadable)."""
        nonce, ciphertext = sealed.ciphertext[:_NONCE_BYTES], sealed.ciphertext[_NONCE_BYTES:]
        context = _key_context(sealed.name, sealed.namespace, sealed.master_key)
        try:
            return AESGCM(self._master_key(sealed.master_key)).decrypt(nonce, ciphertext, context)
        except InvalidTag, ValueError:
            raise Corrupt(
                f"the key of {sealed.name} cannot be decrypted: it was altered, or this coordinator has the keys of "
                "another fabric",
                reason="KeyUnreadable",
                remedy="restore the coordinators from a backup, or delete what the key belongs to",
            ) from None

    def _master_key(self, number: int) -> bytes:
        return self._derive(f"cloudless secrets, master key {number}", number)


def _context(secret: Secret, part: str) -> bytes:
    """Returns the associated data that a ciphertext is bound to. None of the names can contain a slash."""
    metadata = secret.metadata
    return f"cloudless secret v1/{metadata.namespace}/{metadata.name}/{secret.version}/{part}".encode()


def _key_context(name: str, namespace: str, master_key: int) -> bytes:
    """Returns the associated data that binds a sealed key to its name, namespace and master key."""
    return f"cloudless key v1/{master_key}/{namespace}/{name}".encode()


def _encrypt(key: bytes, plain: bytes, context: bytes) -> bytes:
    """Encrypts with AES-GCM and the context as associated data, and returns the nonce and ciphertext."""
    nonce = os.urandom(_NONCE_BYTES)
    return nonce + AESGCM(key).encrypt(nonce, plain, context)


def _decrypt(key: bytes, sealed: bytes, secret: Secret, part: str) -> bytes:
    """Decrypts one part of the secret, and raises Corrupt if it fails authentication."""
    try:
        return AESGCM(key).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], _context(secret, part))
    except InvalidTag, ValueError:  # ValueError: a nonce that is too short
        raise _unreadable(secret) from None


def _unreadable(secret: Secret) -> Corrupt:
    return Corrupt(
        f"secret {secret.metadata.namespace}/{secret.metadata.name} cannot be decrypted: it was altered, or this "
        "coordinator has the keys of another fabric",
        reason="SecretUnreadable",
        remedy="write the secret again",
    )
