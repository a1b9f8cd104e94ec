"""Rate-limits failed authentications by source address.

A credential is verified before the limit is consulted, so a valid credential always passes, even from a limited
address. Tokens are too long to guess; the limit bounds the work that failures cause, such as read barriers.
"""

from collections.abc import Awaitable
from typing import Any, Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.core.token_bucket import TokenBuckets
from cloudless.errors import ResourceExhausted, Unauthenticated

TOO_MANY_FAILURES: Final = "TooManyFailures"
BURST: Final = 100
INTERVAL_MS: Final = 1000  # minimum time between failures, once the burst is used up
SOURCES_MAX: Final = 10_000

log = structlog.get_logger(__name__)


class FailureLimit:
    """Keeps a token bucket for each source. As an interceptor, it counts the calls that end with Unauthenticated,
    except calls with only a certificate. TLS has verified the certificate, and agents need the refusal's real
    reason."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._buckets = TokenBuckets(burst=BURST, period=INTERVAL_MS, keys_max=SOURCES_MAX)

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that counts failed authentications against the caller's address."""

        async def counted(call: Call, request: Any) -> Any:
            """Runs the call, and charges its source address if authentication fails."""
            try:
                return await proceed(call, request)
            except Unauthenticated:
                self.failed(call.context.peer())
                raise

        def limit(call: Call, request: Any) -> Awaitable[Any]:
            """Runs the call, counting authentication failures unless it uses only a client certificate."""
            if "authorization" in call.metadata or not call.context.auth_context().get("x509_pem_cert"):
                return counted(call, request)
            return proceed(call, request)

        return limit

    def failed(self, peer: str) -> None:
        """Charges one failed authentication to the token bucket of the peer's address."""
        source, now_ms = source_of(peer), self._clock.monotonic_ms()
        self._buckets.charge(source, min(1, self._buckets.left(source, now_ms)), now_ms)

    def check(self, peer: str) -> None:
        """Raises ResourceExhausted (TooManyFailures) if the peer's address has used up its failures."""
        source, now_ms = source_of(peer), self._clock.monotonic_ms()
        if self._buckets.left(source, now_ms) < 1:
            raise ResourceExhausted(
                f"authentication failed, and too many attempts from {source} have failed recently",
                reason=TOO_MANY_FAILURES,
                remedy="check the credential, and wait a few seconds; valid credentials are not limited",
            )
