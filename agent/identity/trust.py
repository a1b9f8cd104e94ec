"""Replaces the node's trust bundle and certificate when the fabric's CA is rotated.

A connected agent learns of each step from its heartbeats' acknowledgements. A disconnected one asks, because a missed
rotation may be why coordinators refuse its certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.errors import CloudlessError, DeadlineExceeded, Unavailable

if TYPE_CHECKING:
    from cloudless.identity.renewal import Renewer

LOOK_INTERVAL_S: Final = 2.0
_CALL_TIMEOUT_S: Final = 5.0

log = structlog.get_logger(__name__)


class TrustFollower:
    def __init__(self) -> None:
        self._step = 0  # the highest rotation step that a coordinator announced
        self._followed = 0
        self._announced = asyncio.Event()

    def learn(self, step: int) -> None:
        if step > self._step:
            self._step = step
            self._announced.set()

    async def run(
        self,
        renewer: Renewer,
        *,
        addresses: Callable[[], Sequence[str]],
        connected: Callable[[], bool],
        jitter: Callable[[], float],
    ) -> None:
        """Runs until cancelled."""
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
                if await _follow(renewer, sorted(addresses(), key=lambda _: jitter())):
                    self._followed = step
            else:
                backoff.reset()


async def _follow(renewer: Renewer, addresses: Sequence[str]) -> bool:
    from cloudless.identity.trust import follow

    try:
        for address in addresses:  # sequentially, so that a stopping agent waits for at most one call
            try:
                fresh = await asyncio.to_thread(follow, renewer.credentials, [address], timeout_s=_CALL_TIMEOUT_S)
            except (Unavailable, DeadlineExceeded):
                continue
            await renewer.adopt(fresh)
            return True
    except (CloudlessError, OSError) as error:
        say = log.warning if isinstance(error, OSError) or error.reason == "NotReissuable" else log.debug
        say("trust.not_updated", cause=str(error))
    return False
