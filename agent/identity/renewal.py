"""Renews the node's certificate: over the session while it is valid, or at the enrollment endpoint after it expires.

Renewal happens early, because the device or its coordinator may be off for part of each day.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.agent.identity.enrollment import (
    ENTRANCES_FILE,
    has_token,
    identity_directory,
    load_addresses,
    log_not_renewed,
    read_token,
)
from cloudless.agent.rootless import host as host_network
from cloudless.aio.clock import Clock
from cloudless.config import AgentConfig
from cloudless.discovery import choice
from cloudless.errors import CloudlessError, Unauthenticated, Unavailable
from cloudless.host.files import write_private
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.identity.renewal import Renewer

Renewing = Awaitable[tuple[bytes, int, tuple[str, ...]]]

_POLL_INTERVAL_S: Final = 60.0
_BREAK_MS: Final = 10 * 60_000  # a gap this long, without a coordinator or in suspend, ends a period of uptime
_PARTS: Final = 8


async def renew_early(
    renewer: Renewer, clock: Clock, *, connected: Callable[[], bool], jitter: Callable[[], float]
) -> None:
    """Renews the certificate early, until cancelled.

    A device or coordinator that is switched off each night may miss the renewal at two thirds of the certificate's
    lifetime. The certificate could then expire overnight. It is therefore renewed after each eighth of its lifetime,
    until both have been up for a whole lifetime without a break. `jitter` returns a random number from 0 to 1, so that
    devices that started together do not renew together.
    """
    steady_since_ms = heard_at_ms = clock.monotonic_ms()
    ahead_ms = clock.now_ms() - steady_since_ms
    asked_at_ms = steady_since_ms - int(_life_ms(renewer) / _PARTS * (1 - jitter() / 3))
    while True:
        await asyncio.sleep(_POLL_INTERVAL_S)
        now_ms, monotonic_ms, life_ms = clock.now_ms(), clock.monotonic_ms(), _life_ms(renewer)
        if now_ms - monotonic_ms > ahead_ms + _BREAK_MS or monotonic_ms - heard_at_ms > _BREAK_MS:
            steady_since_ms = monotonic_ms
        ahead_ms = now_ms - monotonic_ms
        if not connected():
            continue
        heard_at_ms = monotonic_ms
        old_ms = min(now_ms - renewer.credentials.not_before_ms, monotonic_ms - asked_at_ms)
        if old_ms >= life_ms / _PARTS and monotonic_ms - steady_since_ms < life_ms:
            asked_at_ms = monotonic_ms
            renewer.renew_soon()


def _life_ms(renewer: Renewer) -> int:
    """Returns the total lifetime of the current certificate."""
    return renewer.credentials.expires_at_ms - renewer.credentials.not_before_ms


class Readmission:
    """Readmits a device whose certificate has expired. It uses the join token unless that is missing or was refused,
    and otherwise its key, with an administrator's approval after the readmission window."""

    def __init__(self, config: AgentConfig, coordinators: Callable[[], Sequence[str]] = tuple) -> None:
        self._config = config
        self._coordinators = coordinators  # their API addresses, which show where they have moved to
        self._refused = ""  # the token that was refused

    async def ask(self, credentials: Credentials, csr_der: bytes) -> tuple[bytes, int]:
        """Requests a new certificate, and returns its chain (PEM) and expiry (wall clock ms). Raises as `readmit`
        does."""
        from cloudless.identity.enrollment import enroll, readmit
        from cloudless.identity.keys import load_key_pem
        from cloudless.identity.tokens import peek

        token = ""
        try:
            if has_token(self._config) and (token := read_token(self._config)) != self._refused:
                host_network.reach(peek(token).endpoints)
                name, key = credentials.spiffe_id.name, load_key_pem(credentials.key_pem)
                done = await enroll(token, name, key=key, trusted_root_pem=credentials.bundle_pem)
                return done.credentials.chain_pem, done.credentials.expires_at_ms
        except CloudlessError as error:
            if not error.retryable:
                self._refused = token
            log_not_renewed(error)
        entrances = load_addresses(identity_directory(self._config), ENTRANCES_FILE)
        candidates = choice.entrances(entrances, coordinators=self._coordinators())
        host_network.reach(candidates)
        return await readmit(candidates, credentials, csr_der)


async def renewed(
    config: AgentConfig,
    credentials: Credentials,
    csr_der: bytes,
    *,
    now_ms: int,
    ask: Callable[[bytes], Renewing],
    readmission: Readmission,
) -> tuple[bytes, int]:
    """Returns a new certificate chain (PEM) and its expiry. Uses `ask` on the session, or `readmission` if the old
    certificate has expired and cannot open one. Raises the coordinator's error."""
    try:
        chain_pem, expires_at_ms, entrances = await ask(csr_der)
    except Unauthenticated, Unavailable:
        if now_ms < credentials.expires_at_ms:
            raise
        return await readmission.ask(credentials, csr_der)
    directory = identity_directory(config)
    if entrances and entrances != load_addresses(directory, ENTRANCES_FILE):
        with contextlib.suppress(OSError):  # a full disk must not lose the certificate; renewal resends these
            await asyncio.to_thread(write_private, directory / ENTRANCES_FILE, json.dumps(entrances).encode())
    return chain_pem, expires_at_ms
