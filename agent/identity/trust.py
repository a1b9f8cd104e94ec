"""Replaces the node's trust bundle and certificate when the fabric's CA is rotated, and after a long absence.

A connected agent learns of each step from its heartbeats' acknowledgements. A disconnected one asks, because its
certificate may have expired or missed a rotation. Only the coordinator's clock counts for that.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.identity.tunnel import SkewTunnel
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import first_of
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.identity.renewal import Renewer

LOOK_INTERVAL_S: Final = 2.0
_CALL_TIMEOUT_S: Final = 5.0

log = structlog.get_logger(__name__)


class TrustFollower:
    """Follows CA rotations. `on_removed` is called each time a coordinator answers that the node is not a member."""

    def __init__(self, tunnel: SkewTunnel, *, on_removed: Callable[[], None]) -> None:
        self._tunnel, self._on_removed = tunnel, on_removed
        self._step = 0  # the highest rotation step that a coordinator announced
        self._followed = 0
        self._announced = asyncio.Event()

    def learn(self, step: int) -> None:
        """Notes a rotation step that a coordinator announced."""
        if step > self._step:
            self._step = step
            self._announced.set()

    async def run(
        self,
        renewer: Renewer,
        *,
        addresses: Callable[[], Sequence[str]],
        connected: Callable[[], bool],
        until_disconnected: Callable[[], Awaitable[None]],
        jitter: Callable[[], float],
    ) -> None:
        """Refreshes the credentials after each announced step, and repeatedly while disconnected, until cancelled."""
        backoff = Backoff(first_s=LOOK_INTERVAL_S, max_s=60.0)
        while True:
            try:
                async with asyncio.timeout(backoff.delay_s * (0.5 + jitter())):
                    await self._announced.wait()
            except TimeoutError:
                pass
            self._announced.clear()
            step = self._step
            if step != self._followed or not connected():
                backoff.fail()
                if await self._follow(renewer, sorted(addresses(), key=lambda _: jitter())):
                    self._followed = step
            else:
                backoff.reset()
                await first_of(self._announced.wait, until_disconnected)

    async def _follow(self, renewer: Renewer, addresses: Sequence[str]) -> bool:
        """Asks the coordinators in turn for current credentials and adopts them. Returns whether it did."""
        from cloudless.identity.trust import REFUSALS

        for address in addresses:  # sequentially, so that a stopping agent waits for at most one call
            used = renewer.credentials
            try:
                fresh = await self._ask(used, address)
                if renewer.credentials is not used:
                    return False  # renewed meanwhile, so `fresh` may have the older certificate
                await renewer.adopt(fresh)
                return True
            except (CloudlessError, OSError) as error:
                if isinstance(error, CloudlessError) and error.reason not in REFUSALS:
                    log.debug("trust.not_updated", coordinator=address, cause=str(error))
                    continue
                log.warning("trust.not_updated", cause=str(error))
                if isinstance(error, CloudlessError) and error.reason == "NodeUnknown":
                    self._on_removed()
                break
        return False

    async def _ask(self, credentials: Credentials, address: str) -> Credentials:
        """Fetches current credentials from the coordinator, retrying through the tunnel on clock skew."""
        from cloudless.identity.trust import follow

        async def attempt() -> Credentials:
            """Asks the coordinator for current credentials once."""
            target = await self._tunnel.route(address, anonymous=True)
            return await asyncio.to_thread(follow, credentials, [target], timeout_s=_CALL_TIMEOUT_S)

        try:
            return await attempt()
        except Unavailable as error:
            if not self._tunnel.notice(error):
                raise
        return await attempt()
