"""Rate-limits login calls, each of which may cause a request to the identity provider."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.core.token_bucket import TokenBuckets
from cloudless.errors import PermissionDenied, ResourceExhausted, Unauthenticated

BURST: Final = 100  # calls from one address
INTERVAL_MS: Final = 500  # between its calls, once the burst is used up
FAILURE_COST: Final = 5  # in calls
CONCURRENT_MAX: Final = 32  # across all addresses
SOURCES_MAX: Final = 10_000


class LoginLimit:
    """Limits login calls with a token bucket for each source address, and caps concurrent calls."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._buckets = TokenBuckets(burst=BURST, period=INTERVAL_MS, keys_max=SOURCES_MAX)
        self._running = 0

    @contextmanager
    def call(self, source: str) -> Iterator[None]:
        """Admits one login call, and charges more if it fails. Raises ResourceExhausted (TooManyLogins)."""
        now_ms = self._clock.monotonic_ms()
        full = self._buckets.left(source, now_ms) < 1
        if full or self._running >= CONCURRENT_MAX:
            raise ResourceExhausted(
                f"too many login attempts from {source}" if full else "too many logins are in progress",
                reason="TooManyLogins",
                remedy="wait a few seconds, then try again",
            )
        self._buckets.charge(source, 1, now_ms)
        self._running += 1
        try:
            yield
        except Unauthenticated, PermissionDenied:
            self._buckets.charge(source, FAILURE_COST - 1, self._clock.monotonic_ms())
            raise
        finally:
            self._running -= 1
