"""Checks that this node can reach the holders in the storage map. An unreachable holder would
otherwise count for write quorums and never get a copy."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.agent.storage.view import MapView
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

INTERVAL_S: Final = 60.0
RETRY_S: Final = 4.0
FAILURES_REPORTED: Final = 5  # consecutive failures
_TIMEOUT_S: Final = 20.0
_AT_ONCE: Final = 16


class Prober:
    """Pings holders. `ping` raises Unavailable with reason HolderUnreachable if it gets no connection."""

    def __init__(self, view: MapView, ping: Callable[[str], Awaitable[None]]) -> None:
        self._view, self._ping = view, ping
        self._failures: dict[str, int] = {}
        self._due_s: dict[str, float] = {}
        self._slots = asyncio.Semaphore(_AT_ONCE)

    @property
    def unreached(self) -> list[str]:
        return [node_id for node_id in self._view.probe if self._failures.get(node_id, 0) >= FAILURES_REPORTED]

    @property
    def reached(self) -> list[str]:
        """Returns the holders that the map lists as unreachable although they answer."""
        doubted = (node_id for node_id in self._view.probe if self._doubted(node_id))
        return [node_id for node_id in doubted if self._failures.get(node_id) == 0 and self._recent(node_id)]

    async def run(self) -> None:
        """Pings the holders that the map names whenever they are due, until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            probe = self._view.probe
            self._failures = {node_id: self._failures[node_id] for node_id in probe if node_id in self._failures}
            self._due_s = {node_id: self._due_s.get(node_id, 0.0) for node_id in probe}
            due = [
                node_id
                for node_id in probe
                if loop.time() >= self._due_s[node_id] or (self._doubted(node_id) and not self._recent(node_id))
            ]
            await asyncio.gather(*map(self._check, due))
            await asyncio.sleep(RETRY_S)

    def _doubted(self, node_id: str) -> bool:
        """Returns whether the map lists the holder as not online."""
        holder = self._view.holders.get(node_id)
        return holder is not None and not holder.online

    def _recent(self, node_id: str) -> bool:
        """Returns whether the holder was just probed. An older success may predate its becoming unreachable."""
        return self._due_s.get(node_id, 0.0) - asyncio.get_running_loop().time() > INTERVAL_S - 3 * RETRY_S

    async def _check(self, node_id: str) -> None:
        """Pings a holder, counts consecutive failures, and requests a report when its status changes."""
        cause = ""
        try:
            async with self._slots, asyncio.timeout(_TIMEOUT_S):
                await self._ping(node_id)
        except TimeoutError:
            cause = "timed out"
        except CloudlessError as error:
            cause = error.message if error.reason == "HolderUnreachable" else ""
        failures = self._failures[node_id] = self._failures.get(node_id, 0) + 1 if cause else 0
        self._due_s[node_id] = asyncio.get_running_loop().time() + (0 if cause else INTERVAL_S)
        if failures == FAILURES_REPORTED:
            log.warning("storage.holder_unreachable", holder=node_id, cause=cause, remedy="check its firewall")
        if failures == FAILURES_REPORTED or (not cause and self._doubted(node_id)):
            self._view.report_due.set()
