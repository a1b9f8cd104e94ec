"""Defines the recovery key, the only secret that opens a recovery copy. The fabric keeps only its `SealingKey`.

Its text is `CLRK1-` and eight groups of five characters in Crockford's base32: 22 random bytes and a 3-byte checksum.
"""

import base64
import hashlib
import os
import re
from dataclasses import dataclass, field
from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from cloudless.core.quick import quick_frozen
from cloudless.errors import InvalidArgument

PREFIX: Final = "CLRK1"
KEY_BYTES: Final = 32
FILE: Final = "recovery-key.txt"  # in the first coordinator's data directory, until a user has seen the key
_SECRET_BYTES: Final = 22
_CHECK_BYTES: Final = 3
_RFC_4648: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
_CROCKFORD: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_LOOKALIKES: Final = str.maketrans("OIL", "011")
_TEXT: Final = re.compile(rf"{PREFIX.translate(_LOOKALIKES)}([{_CROCKFORD}]{{40}})")


@quick_frozen
class SealingKey:
    """Holds the part of a recovery key that a coordinator needs to write copies. It cannot read them."""

    public_key: bytes = b""  # X25519
    verify_key: bytes = b""  # Ed25519; verifies the signatures of the key's holder
    authentication_key: bytes = b""  # secret from nodes and buckets, so that they cannot forge a copy

    def __repr__(self) -> str:
        return f"SealingKey({self.id})"

    @property
    def id(self) -> str:
        return key_id(self.verify_key)


def key_id(verify_key: bytes) -> str:
    """Returns a recovery key's public name, a hash of `verify_key`, so that a node can check it against file names."""
    return hashlib.sha256(b"cloudless recovery key id\n" + verify_key).hexdigest()[:24]


@dataclass(frozen=True, slots=True)
class RecoveryKey:
    _secret: bytes = field(repr=False)

    @classmethod
    def generate(cls) -> RecoveryKey:
        return cls(os.urandom(_SECRET_BYTES))

    @classmethod
    def parse(cls, text: str) -> RecoveryKey:
        """Parses a recovery key. Ignores case, punctuation and surrounding text, and reads O as 0, and I and L as 1.
        Raises InvalidArgument (BadRecoveryKey), which never quotes the text."""
        plain = re.sub("[^0-9A-Za-z]", "", text).upper().translate(_LOOKALIKES)
        found = set(_TEXT.findall(plain))
        if len(found) > 1:
            raise InvalidArgument("these are several recovery keys", reason="BadRecoveryKey", remedy="use the latest")
        if not found:
            raise InvalidArgument(
                "this is not a recovery key",
                reason="BadRecoveryKey",
                remedy=f"a recovery key is {PREFIX} and eight groups of five letters and digits",
            )
        data = base64.b32decode(found.pop().translate(str.maketrans(_CROCKFORD, _RFC_4648)))
        key = cls(data[:_SECRET_BYTES])
        if key._derive("checksum")[:_CHECK_BYTES] != data[_SECRET_BYTES:]:
            raise InvalidArgument(
                "the recovery key has a typing error", reason="BadRecoveryKey", remedy="compare it with your record"
            )
        return key

    @property
    def text(self) -> str:
        """Returns the key with a checksum, in Crockford base32 and in groups of five characters."""
        data = self._secret + self._derive("checksum")[:_CHECK_BYTES]
        digits = base64.b32encode(data).decode().translate(str.maketrans(_RFC_4648, _CROCKFORD))
        return "-".join([PREFIX, *(digits[start : start + 5] for start in range(0, len(digits), 5))])

    @property
    def id(self) -> str:
        return self.sealing.id

    @property
    def decryption_key(self) -> X25519PrivateKey:
        return X25519PrivateKey.from_private_bytes(self._derive("decryption"))

    @property
    def signing_key(self) -> Ed25519PrivateKey:
        """Returns the key whose signatures prove possession of the recovery key."""
        return Ed25519PrivateKey.from_private_bytes(self._derive("signing"))

    @property
    def sealing(self) -> SealingKey:
        """Returns the two public keys and the authentication key that the fabric keeps."""
        return SealingKey(
            self.decryption_key.public_key().public_bytes_raw(),
            self.signing_key.public_key().public_bytes_raw(),
            self._derive("authentication"),
        )

    def _derive(self, purpose: str) -> bytes:
        """Returns a key for the purpose, derived from the secret with HKDF-SHA256."""
        info = f"cloudless recovery key 1, {purpose}".encode()
        return HKDF(hashes.SHA256(), length=KEY_BYTES, salt=None, info=info).derive(self._secret)
