"""Encrypts and authenticates the files of a recovery copy. Format 1:

    "CLRC", format (1 byte), an ephemeral X25519 public key (32 bytes), then each MiB of one zstd frame under
    ChaCha20-Poly1305, with the nonces of `remote`

The file's key is HKDF-SHA256 of the X25519 shared secret, salted with the authentication key, over the header, the
recipient's public key and the file's name. Reading therefore needs the recovery key, writing needs the `SealingKey`,
and a file is valid only under its own name.
"""

from collections.abc import Iterable, Iterator
from compression import zstd
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from cloudless.backups.control_plane.recovery_key import KEY_BYTES, RecoveryKey, SealingKey
from cloudless.backups.control_plane.remote import BLOCK_BYTES, TAG_BYTES, blocks
from cloudless.errors import Corrupt

_MAGIC: Final = b"CLRC\x01"
_HEADER_BYTES: Final = len(_MAGIC) + KEY_BYTES


def seal(pieces: Iterable[bytes], key: SealingKey, name: str) -> Iterator[bytes]:
    """Compresses and encrypts a file, in constant memory. Raises ValueError for an invalid key."""
    ephemeral = X25519PrivateKey.generate()
    header = _MAGIC + ephemeral.public_key().public_bytes_raw()
    cipher = _cipher(ephemeral.exchange(X25519PublicKey.from_public_bytes(key.public_key)), key, header, name)
    yield header
    for nonce, block in blocks(bytearray(), _compressed(pieces), BLOCK_BYTES):
        yield cipher.encrypt(nonce, block, None)


def unseal(pieces: Iterable[bytes], key: RecoveryKey, name: str) -> Iterator[bytes]:
    """Decrypts and decompresses a file, in constant memory. Raises Corrupt (RecoveryCopyDamaged), possibly after it has
    yielded the first pieces."""
    rest, start = iter(pieces), bytearray()
    while len(start) < _HEADER_BYTES and (piece := next(rest, None)) is not None:
        start += piece
    header = bytes(start[:_HEADER_BYTES])
    if not header.startswith(_MAGIC):
        raise _damaged(name, "is not in a format that this version reads")
    frame = zstd.ZstdDecompressor()
    try:
        shared = key.decryption_key.exchange(X25519PublicKey.from_public_bytes(header[len(_MAGIC) :]))
        cipher = _cipher(shared, key.sealing, header, name)
        for nonce, block in blocks(start[_HEADER_BYTES:], rest, BLOCK_BYTES + TAG_BYTES):
            yield frame.decompress(cipher.decrypt(nonce, block, None), BLOCK_BYTES)
            while not frame.needs_input and not frame.eof:
                yield frame.decompress(b"", BLOCK_BYTES)
    except InvalidTag, ValueError, EOFError, zstd.ZstdError:
        raise _damaged(name, "is damaged, or was not written for this recovery key") from None


def _compressed(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yields the pieces compressed into one Zstandard frame."""
    frame = zstd.ZstdCompressor(level=1)
    yield from map(frame.compress, pieces)
    yield frame.flush()


def _cipher(shared: bytes, key: SealingKey, header: bytes, name: str) -> ChaCha20Poly1305:
    """Returns the cipher for one file, keyed by HKDF from the shared secret, header and name."""
    info = header + key.public_key + name.encode()
    return ChaCha20Poly1305(HKDF(hashes.SHA256(), KEY_BYTES, salt=key.authentication_key, info=info).derive(shared))


def _damaged(name: str, cause: str) -> Corrupt:
    return Corrupt(f"{name} {cause}", reason="RecoveryCopyDamaged", remedy="use the copy of another node or the bucket")
