"""Hashes and checks passwords with Argon2id, and limits guessing."""

import asyncio
import secrets
import unicodedata
from typing import Final

from cryptography.exceptions import InvalidKey
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from cloudless.aio.clock import Clock
from cloudless.core.token_bucket import TokenBuckets
from cloudless.errors import ResourceExhausted
from cloudless.resources.access.invitations import PASSWORD_LENGTH_MAX, check_password

SESSION_TTL_MS: Final = 30 * 24 * 3_600_000  # of a login by password, and of one that it passes on to a site
# Failures for one name. One address regains tries more slowly than the name does, so it cannot lock the user out.
FROM_SOURCE_BURST: Final = 10
FROM_SOURCE_INTERVAL_MS: Final = 60_000
OF_NAME_BURST: Final = 100
OF_NAME_INTERVAL_MS: Final = 30_000
_KEYS_MAX: Final = 10_000
_MEMORY_KIB, _ITERATIONS = 19 * 1024, 2  # OWASP's recommendation; a small coordinator can afford it


class Passwords:
    """Hashes and checks passwords, one at a time. Use it only on the event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._by_source = TokenBuckets(burst=FROM_SOURCE_BURST, period=FROM_SOURCE_INTERVAL_MS, keys_max=_KEYS_MAX)
        self._by_name = TokenBuckets(burst=OF_NAME_BURST, period=OF_NAME_INTERVAL_MS, keys_max=_KEYS_MAX)
        self._hashing = asyncio.Lock()  # bounds the memory and the cores that strangers can use

    async def hashed(self, password: str) -> str:
        """Returns the hash of a new password. Raises InvalidArgument (WeakPassword)."""
        check_password(password)
        async with self._hashing:
            return await asyncio.to_thread(_hash, password)

    async def matches(self, password: str, stored: str, *, name: str, source: str) -> bool:
        """Returns whether the password matches the hash `stored`. Takes as long if that is empty, which hides the names
        that exist. Raises ResourceExhausted after too many failures."""
        buckets, now_ms = ((self._by_source, f"{source} {name}"), (self._by_name, name)), self._clock.monotonic_ms()
        if any(bucket.left(key, now_ms) < 1 for bucket, key in buckets):
            raise ResourceExhausted(
                "too many wrong passwords for this name", reason="TooManyLogins", remedy="try again in a minute"
            )
        for bucket, key in buckets:  # in advance, so that concurrent guesses count
            bucket.charge(key, 1, now_ms)
        async with self._hashing:
            is_right = await asyncio.to_thread(_verify, password[: PASSWORD_LENGTH_MAX + 1], stored)
        for bucket, key in buckets if is_right else ():
            bucket.charge(key, -1, self._clock.monotonic_ms())
        return is_right


def _encoded(password: str) -> bytes:
    """Encodes the password after NFKC normalization: keyboards differ in how they compose accented letters."""
    return unicodedata.normalize("NFKC", password).encode()


def _hash(password: str) -> str:
    """Returns the password's Argon2id hash with a new random salt, as a PHC string."""
    kdf = Argon2id(salt=secrets.token_bytes(16), length=32, iterations=_ITERATIONS, lanes=1, memory_cost=_MEMORY_KIB)
    return kdf.derive_phc_encoded(_encoded(password))


def _verify(password: str, stored: str) -> bool:
    """Returns whether the password matches the hash; without a hash, takes as long and returns False."""
    if not stored:
        _hash(password)
        return False
    try:
        Argon2id.verify_phc_encoded(_encoded(password), stored)
    except InvalidKey:
        return False
    return True
