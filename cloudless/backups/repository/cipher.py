"""Encrypts and decrypts chunks. Stored chunks must stay readable in every release.

    format (1 byte: 1) | seed (32 bytes) | ChaCha20-Poly1305 of: encoding (1 byte: 0 plain, 1 zstd), data

The seed is a keyed BLAKE3 of the bytes that are encrypted, and selects the chunk's key. So no key encrypts two
messages, and the nonce can be constant. Equal data gives equal chunks only in one bucket. A chunk's name is the BLAKE3
of all its bytes, which holders verify without any key.
"""

from compression import zstd
from typing import Final

from blake3 import blake3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from cloudless.errors import Corrupt

CHUNK_BYTES: Final = 1 << 20  # plaintext bytes per chunk
NAME_BYTES: Final = 32
_FORMAT: Final = b"\x01"
_HEADER_BYTES: Final = 33
STORED_BYTES_MAX: Final = CHUNK_BYTES + _HEADER_BYTES + 1 + 16
_PLAIN, _ZSTD = b"\x00", b"\x01"
_NONCE: Final = bytes(12)
_SAMPLE_BYTES: Final = 8192


def name_of(chunk: bytes) -> bytes:
    """Returns the raw BLAKE3 digest of the chunk's bytes."""
    return blake3(chunk).digest()


class ChunkCipher:
    """Encrypts the chunks of one bucket. Safe to use from several threads."""

    def __init__(self, data_key: bytes) -> None:
        self._seed_key = blake3(data_key, derive_key_context="cloudless chunk seed v1").digest()
        self._key_key = blake3(data_key, derive_key_context="cloudless chunk key v1").digest()

    def encrypt(self, data: bytes) -> bytes:
        """Encodes and encrypts the data deterministically, and returns it after its header."""
        payload = _encode(data)
        header = _FORMAT + blake3(payload, key=self._seed_key).digest()
        return header + self._cipher(header).encrypt(_NONCE, payload, header)

    def decrypt(self, chunk: bytes, size: int) -> bytes:
        """Returns a chunk's plaintext, whose `size` is recorded in the metadata. Raises Corrupt."""
        header = chunk[:_HEADER_BYTES]
        try:
            payload = self._cipher(header).decrypt(_NONCE, memoryview(chunk)[_HEADER_BYTES:], header)
            data = payload[1:]
            if payload[:1] == _ZSTD:
                data = zstd.ZstdDecompressor().decompress(data, min(size, CHUNK_BYTES) + 1)
        except InvalidTag, zstd.ZstdError:
            raise Corrupt("a chunk cannot be decrypted with its bucket's key", reason="ChunkUnreadable") from None
        if len(data) != size:
            raise Corrupt(f"a chunk does not have the recorded size of {size} bytes", reason="ChunkUnreadable")
        return data

    def _cipher(self, header: bytes) -> ChaCha20Poly1305:
        return ChaCha20Poly1305(blake3(header, key=self._key_key).digest())


def _encode(data: bytes) -> bytes:
    """Returns the data behind its encoding byte, compressed only if a sample shrinks, as most large files do not."""
    middle = max(0, (len(data) - _SAMPLE_BYTES) // 2)
    sample = data[middle : middle + _SAMPLE_BYTES]
    packed = zstd.compress(sample, 1)
    if len(packed) < 0.9 * len(sample):
        if len(sample) < len(data):
            packed = zstd.compress(data, 1)
        if len(packed) < len(data):
            return _ZSTD + packed
    return _PLAIN + data
