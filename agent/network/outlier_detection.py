"""Detects unreachable service endpoints and removes them from load balancing.

Examples are a replica whose node is partitioned only from this node, and an external machine that is off. Detection is
passive: when a client's connection stays unanswered for a while, the node probes the endpoint itself. An endpoint that
fails the probe gets no new connections until it recovers, and pending connections move to another endpoint.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Container, Mapping
from ipaddress import IPv4Network
from typing import Final, TypeAlias

import structlog
from prometheus_client import Gauge

from cloudless.agent.network import conntrack
from cloudless.aio.backoff import exponential_delay
from cloudless.core.overlay.embedded import Embedding

Target: TypeAlias = tuple[str, int]  # address and port

log = structlog.get_logger(__name__)
SILENT = Gauge("cloudless_services_silent_endpoints", "Service endpoints that do not respond to this node.")

# A conntrack dump takes milliseconds even with few connections, so poll rarely until one is unanswered.
_EVERY_S: Final = 5.0
_RESTS: Final = 1000.0  # the pause, as a multiple of a dump's duration
_CLOSELY_S: Final = 1.0
_CLOSELY_RESTS: Final = 50.0
_RETRY_S: Final = 300.0  # so that a device without connection tracking does not flood its log
_ANSWER_S: Final = 1.0
_ASKED_MAX: Final = 32  # at a time
_AGAIN_S, _AGAIN_S_MAX = 2.0, 60.0


class Silent:
    """Tracks unresponsive endpoints. Event loop only.

    `network` returns the virtual IP range, or "". `endpoints` returns the addresses of all service endpoints,
    responsive or not. `changed` is called when `addresses` changes; after rerouting new connections, the owner calls
    `lead_anew`. `ipv6` is None if this node has no IPv6.
    """

    def __init__(
        self,
        network: Callable[[], str],
        endpoints: Callable[[], Container[str]],
        changed: Callable[[], None],
        ipv6: Embedding | None = None,
    ) -> None:
        self.addresses: frozenset[str] = frozenset()
        self._network = network
        self._endpoints = endpoints
        self._changed = changed
        self._ipv6 = ipv6
        self._away: dict[Target, tuple[float, int]] = {}  # the time of the next probe, and the failed probes
        self._waiting: Mapping[bytes, Target] = {}
        self._suspects: set[Target] = set()  # targets with a connection unanswered since the last poll

    async def watch(self) -> None:
        """Runs until cancelled."""
        while True:
            began_s, took_s = time.monotonic(), 0.0
            if known := self._network():
                try:
                    self._take(await asyncio.to_thread(conntrack.unanswered, IPv4Network(known), self._ipv6))
                except OSError as error:
                    log.warning("services.silence_unknown", cause=error.strerror, retry_in_s=_RETRY_S)
                    await asyncio.sleep(_RETRY_S)
                    continue
                took_s = time.monotonic() - began_s
                await self._ask(time.monotonic())
            closely = bool(self._waiting)
            least_s, rests = (_CLOSELY_S, _CLOSELY_RESTS) if closely else (_EVERY_S, _RESTS)
            await asyncio.sleep(max(least_s, took_s * rests))

    def _take(self, found: Mapping[bytes, Target]) -> None:
        self._suspects = {found[flow] for flow in found.keys() & self._waiting.keys()} - self._away.keys()
        self._waiting = found

    async def _ask(self, now_s: float) -> None:
        if self._away:
            known = self._endpoints()
            self._away = {target: when for target, when in self._away.items() if target[0] in known}
        due = [*self._suspects, *(target for target, (at_s, _) in self._away.items() if at_s <= now_s)][:_ASKED_MAX]
        for target, answers in zip(due, await asyncio.gather(*map(_answers, due)), strict=True):
            if answers:
                if self._away.pop(target, None):
                    log.info("services.endpoint_answers_again", endpoint=_written(target))
                continue
            if target not in self._away:
                log.warning("services.endpoint_silent", endpoint=_written(target))
            _, failures = self._away.get(target, (0.0, 0))
            self._away[target] = now_s + exponential_delay(failures, first=_AGAIN_S, limit=_AGAIN_S_MAX), failures + 1
        addresses = frozenset(address for address, _ in self._away)
        SILENT.set(len(addresses))
        if addresses != self.addresses:
            self.addresses = addresses
            self._changed()

    async def lead_anew(self) -> None:
        """Deletes the pending connections to unresponsive endpoints, so that their next packets go to other ones."""
        if self.addresses and (known := self._network()):
            try:
                await asyncio.to_thread(_forget, IPv4Network(known), self.addresses, self._ipv6)
            except OSError as error:
                log.warning("services.flows_kept", cause=error.strerror)


def _forget(network: IPv4Network, silent: frozenset[str], ipv6: Embedding | None) -> None:
    """Reads the table again, because deleting a connection that was answered meanwhile would break it."""
    waiting = conntrack.unanswered(network, ipv6)
    conntrack.forget(flow for flow, (address, _) in waiting.items() if address in silent)


def _written(target: Target) -> str:
    return f"{target[0]}:{target[1]}"


async def _answers(target: Target) -> bool:
    """Whether the target responds to a TCP connect. A refusal counts as a response."""
    try:
        async with asyncio.timeout(_ANSWER_S):
            _, writer = await asyncio.open_connection(*target)
        writer.transport.abort()
    except (ConnectionRefusedError, ConnectionResetError):
        return True
    except (OSError, TimeoutError):
        return False
    return True
