"""Renews a certificate at two thirds of its lifetime, without a restart or a failed call."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass

import structlog
from prometheus_client import Gauge

from cloudless.aio.backoff import exponential_delay
from cloudless.aio.clock import Clock
from cloudless.errors import CloudlessError
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.keys import load_key_pem

log = structlog.get_logger(__name__)

EXPIRES = Gauge("cloudless_certificate_expiry_timestamp_seconds", "Expiry time of this process's certificate.")

LOOK_INTERVAL_MS = 60_000
RETRY_DELAY_MS_MIN = 1_000
RETRY_DELAY_MS_MAX = 60_000


@dataclass(eq=False, repr=False)
class Renewer:
    """Keeps one member's certificate valid.

    `renew(csr_der)` asks the CA, and returns the chain (PEM) and its expiry (wall clock ms). `save` stores the
    credentials durably. `on_renewed` notifies the owner, which opens a new channel and drains the old one. `jitter`
    returns numbers in [0, 1), so that nodes that enrolled together do not renew together.

    The wall clock may be wrong on a device without a battery-backed clock. So a certificate obtained here is also
    renewed after two thirds of its lifetime by the monotonic clock, or immediately if it is not yet valid by the wall
    clock. That happens at most once per tenth of its lifetime. The key is kept: it is the member's identity, and the
    old certificate must stay usable if a response is lost.
    """

    credentials: Credentials
    _: KW_ONLY
    renew: Callable[[bytes], Awaitable[tuple[bytes, int]]]
    save: Callable[[Credentials], None]
    on_renewed: Callable[[Credentials], None]
    clock: Clock
    jitter: Callable[[], float]

    def __post_init__(self) -> None:
        self._obtained_at_ms: int | None = None  # monotonic time; None: obtained before this process started
        self._behind = False  # whether the certificate was not yet valid by the wall clock when it arrived
        self._spread = self.jitter()
        self._forced = False
        self._unsaved: Credentials | None = None  # the latest credentials, until they are saved

    def renew_soon(self) -> None:
        """Makes the certificate due regardless of its age. `run` renews it within a minute."""
        self._forced = True

    def delay_ms(self) -> int:
        """Returns the time until the certificate is due by the earlier of the two clocks; 0 if it is due now."""
        if self._forced:
            return 0
        life_ms = self.credentials.expires_at_ms - self.credentials.not_before_ms
        # Renew early by up to a twentieth of the lifetime.
        early_ms = int(life_ms * 0.05 * self._spread)
        now_ms = self.clock.now_ms()
        wall_ms = self.credentials.renew_at_ms - early_ms - now_ms
        not_yet_valid = now_ms < self.credentials.not_before_ms
        if not_yet_valid and not self._behind:
            return 0  # the clock was ahead or is wrong, so the age is unknown
        if self._obtained_at_ms is None:
            return max(0, wall_ms)
        age_ms = self.clock.monotonic_ms() - self._obtained_at_ms
        if not_yet_valid:  # the CA's clock may have been ahead
            return max(0, life_ms // 10 - age_ms)
        own_ms = life_ms * 2 // 3 - early_ms - age_ms
        return max(0, life_ms // 10 - age_ms, min(wall_ms, own_ms))

    async def run(self) -> None:
        """Renews until cancelled. A failure is logged and retried with backoff, even after the certificate has expired,
        as the coordinator decides on admission. Credentials that cannot be saved are still used, and saved later: a
        disk that stays full for longer than a certificate's lifetime must not lock the member out."""
        attempt = 0
        while True:
            EXPIRES.set(self.credentials.expires_at_ms / 1000)
            delay_ms = self.delay_ms()
            if delay_ms > 0:
                await self._retry_save()
                # Sleep in steps: the wall clock may jump, and the monotonic clock stops during suspend.
                await asyncio.sleep(min(delay_ms, LOOK_INTERVAL_MS) / 1000)
                continue
            try:
                await self._renew_even_if_unsaved()
                attempt = 0
            except Exception as error:
                retry_ms = exponential_delay(attempt, first=RETRY_DELAY_MS_MIN, limit=RETRY_DELAY_MS_MAX)
                # A short-lived certificate leaves no time for long pauses.
                life_ms = self.credentials.expires_at_ms - self.credentials.not_before_ms
                retry_ms = max(RETRY_DELAY_MS_MIN // 4, min(retry_ms, life_ms // 20))
                attempt += 1
                log.warning(
                    "certificate.renewal_failed",
                    id=str(self.credentials.spiffe_id),
                    cause=str(error) or type(error).__name__,
                    reason=error.reason if isinstance(error, CloudlessError) else type(error).__name__,
                    attempt=attempt,
                    retry_in_ms=retry_ms,
                    expires_at_ms=self.credentials.expires_at_ms,
                )
                await asyncio.sleep(retry_ms * (0.75 + 0.5 * self.jitter()) / 1000)

    async def renew_now(self) -> Credentials:
        """Requests, verifies and saves a new certificate, and notifies the owner. Raises the errors of `renew` and
        `save`, and Unauthenticated when the answer is for another id or key; the current credentials then stay."""
        key = load_key_pem(self.credentials.key_pem)
        chain_pem, _ = await self.renew(make_csr(key, self.credentials.spiffe_id))
        self._unsaved = fresh = self.credentials.renewed(chain_pem)
        await asyncio.to_thread(self.save, fresh)
        self._unsaved = None
        self._take(fresh)
        return fresh

    async def adopt(self, fresh: Credentials) -> None:
        """Saves and uses credentials that were obtained elsewhere, after a CA rotation. Raises as `save` does."""
        if fresh == self.credentials:
            return
        await asyncio.to_thread(self.save, fresh)
        self._unsaved = None
        if fresh.chain_pem != self.credentials.chain_pem:
            self._take(fresh)
        else:
            self.credentials = fresh
            self.on_renewed(fresh)

    async def _renew_even_if_unsaved(self) -> None:
        """Renews the certificate, and uses the new one even if it could not be written to disk."""
        try:
            await self.renew_now()
        except OSError as error:
            if self._unsaved is None or self._unsaved is self.credentials:
                raise  # no new certificate was obtained
            log.warning("certificate.not_saved", id=str(self.credentials.spiffe_id), cause=str(error))
            self._take(self._unsaved)

    async def _retry_save(self) -> None:
        """Tries again to save any unsaved credentials, and keeps them pending if that fails."""
        if self._unsaved is not None:
            with suppress(OSError):  # already logged
                await asyncio.to_thread(self.save, self._unsaved)
                self._unsaved = None

    def _take(self, fresh: Credentials) -> None:
        """Starts to use renewed credentials, resets the renewal schedule, and notifies the owner."""
        self.credentials = fresh
        self._forced = False
        self._obtained_at_ms = self.clock.monotonic_ms()
        self._behind = self.clock.now_ms() < fresh.not_before_ms
        self._spread = self.jitter()
        log.info("certificate.renewed", id=str(fresh.spiffe_id), expires_at_ms=fresh.expires_at_ms)
        self.on_renewed(fresh)
