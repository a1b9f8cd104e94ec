"""Makes the keys of authenticator apps, and checks their codes (RFC 6238, with the parameters that every app has)."""

from __future__ import annotations

import base64
import secrets
from contextlib import suppress
from typing import Final

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor import InvalidToken
from cryptography.hazmat.primitives.twofactor.totp import TOTP

from cloudless.errors import InvalidArgument

# The reasons for which a call wants a code, or a new key with its first code.
CODE_NEEDED: Final = "SecondFactorNeeded"
SETUP_NEEDED: Final = "SecondFactorSetupNeeded"
# The reasons for which it refuses them.
CODE_REFUSED: Final = "SecondFactorRefused"
NEW_KEY_REFUSED: Final = "NewKeyRefused"
_KEY_BYTES: Final = 20
_DIGITS: Final = 6
_STEP_S: Final = 30


def new_key() -> str:
    """Returns a random key in base32, as apps take it."""
    return base64.b32encode(secrets.token_bytes(_KEY_BYTES)).decode()


def decoded(key: str) -> bytes:
    """Decodes a base32 key of 20 bytes. Raises InvalidArgument, which does not quote the key."""
    with suppress(ValueError):
        if len(raw := base64.b32decode(key, casefold=True)) == _KEY_BYTES:
            return raw
    raise InvalidArgument("this is no key for an authenticator app", reason="BadKey", remedy="send 20 bytes in base32")


def uri(key: str, *, name: str) -> str:
    """Returns the text of the QR code that an app scans."""
    return _generator(decoded(key)).get_provisioning_uri(name, "Cloudless")


def step_of(key: bytes, code: str, *, now_ms: int) -> int:
    """Returns the time step that has this code, or 0. A phone's clock may be one step ahead or behind."""
    present = now_ms // 1000 // _STEP_S
    for step in (present + 1, present, present - 1):
        with suppress(InvalidToken):
            _generator(key).verify("".join(code.split()).encode(), step * _STEP_S)
            return step
    return 0


def _generator(key: bytes) -> TOTP:
    return TOTP(key, _DIGITS, SHA1(), _STEP_S)  # noqa: S303 (as an HMAC it is sound, and some apps know no other)
