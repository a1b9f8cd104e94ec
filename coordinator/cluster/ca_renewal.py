"""Renews the CA's issuing certificate while the coordinator runs.

The certificate is valid for two years, and only `ca/root.key` can renew it. If that key is kept offline, one
coordinator needs it briefly; the others adopt the new certificate from the chain that this coordinator presents.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.aio.clock import Clock
from cloudless.errors import CloudlessError
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.enrollment import fetch_chain

EXPIRES = Gauge(
    "cloudless_issuing_certificate_expiry_timestamp_seconds",
    "Expiry time of the CA's issuing certificate, after which no certificate can be signed.",
)

LOOK_INTERVAL_S: Final = 60.0
WARN_INTERVAL_MS: Final = 24 * 3_600_000
WARN_AHEAD_MS: Final = 90 * WARN_INTERVAL_MS

log = structlog.get_logger(__name__)


@dataclass(eq=False)
class IssuerRenewer:
    """Renews the issuing certificate when it is due. `others` returns the current host:port of the other coordinators'
    enrolment listeners. `on_renewed` is called for a new issuing certificate, so that this coordinator presents it to
    the others."""

    authority: CertificateAuthority
    _: KW_ONLY
    others: Callable[[], Sequence[str]]
    on_renewed: Callable[[], None]
    clock: Clock
    _warned: tuple[str, int] | None = field(default=None, init=False)  # the last warning's cause and monotonic time

    async def run(self) -> None:
        """Checks the issuing certificate every minute until cancelled."""
        while True:
            await self.look()
            await asyncio.sleep(LOOK_INTERVAL_S)

    async def look(self) -> None:
        """Renews the certificate if that is due and possible. Otherwise warns once a day: from 90 days before its
        expiry, or from the first day if the root key is present but unusable."""
        cause = ""
        if self.authority.issuing_is_due():
            try:
                if await asyncio.to_thread(self.authority.renew_issuing) or await self._adopt():
                    log.info("authority.issuing_renewed", expires_at_ms=self.authority.issuing_expires_at_ms)
                    self.on_renewed()
            except (CloudlessError, OSError) as error:
                cause = str(error)
        expires_at_ms = self.authority.issuing_expires_at_ms
        EXPIRES.set(expires_at_ms / 1000)
        left_ms = expires_at_ms - self.clock.now_ms()
        if cause or left_ms < WARN_AHEAD_MS:
            self._warn(cause or "ca/root.key is missing", left_ms=left_ms)

    async def _adopt(self) -> bool:
        """Adopts a renewed issuing certificate from another coordinator's chain. Returns whether it found one."""
        for address in self.others():
            try:
                chain = await asyncio.to_thread(fetch_chain, address, self.authority.trust_domain)
            except CloudlessError:
                continue  # retried in the next round
            if await asyncio.to_thread(self.authority.adopt_issuing, b"".join(chain)):
                return True
        return False

    def _warn(self, cause: str, *, left_ms: int) -> None:
        """Logs that the certificate was not renewed, at most once a day for the same cause."""
        now_ms = self.clock.monotonic_ms()
        if self._warned is not None and self._warned[0] == cause and now_ms - self._warned[1] < WARN_INTERVAL_MS:
            return
        self._warned = cause, now_ms
        log.warning(
            "authority.issuing_not_renewed",
            cause=cause,
            days_left=max(left_ms, 0) // WARN_INTERVAL_MS,
            expires_at_ms=self.authority.issuing_expires_at_ms,
            remedy="put root.key back into ca/ in one coordinator's data directory until the log shows "
            "authority.issuing_renewed; otherwise no certificates can be issued after the expiry",
        )
