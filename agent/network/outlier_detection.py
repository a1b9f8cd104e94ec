"""Detects unreachable service endpoints and removes them from load balancing.

Examples are a replica whose node is partitioned only from this node, and an external machine that is off. Detection is
passive: when a client's connection stays unanswered for a while, the node probes the endpoint itself. An endpoint that
fails the probe gets no new connections until it recovers, and pending connections move to another endpoint.
"""

import asyncio
import time
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.agent.network.kernel import conntrack
from cloudless.aio.backoff import exponential_delay
from cloudless.core.overlay.embedded import Embedding

type Target = tuple[str, int]  # address and port

log = structlog.get_logger(__name__)
SILENT = Gauge("cloudless_services_silent_endpoints", "Service endpoints that do not respond to this node.")

# A conntrack dump takes milliseconds even with few connections, so poll rarely until one is unanswered.
_POLL_S: Final = 5.0
_PAUSE_FACTOR: Final = 1000.0  # the pause, as a multiple of a dump's duration
_FAST_POLL_S: Final = 1.0
_FAST_PAUSE_FACTOR: Final = 50.0
_RETRY_S: Final = 300.0  # so that a device without connection tracking does not flood its log
_PROBE_TIMEOUT_S: Final = 1.0
_PROBES_MAX: Final = 32  # concurrent probes
_REPROBE_S, _REPROBE_S_MAX = 2.0, 60.0


@dataclass(eq=False, repr=False)
class OutlierDetector:
    """Tracks unresponsive endpoints. Event loop only.

    `network` returns the virtual IP range, or "". `endpoints` returns the addresses of all service endpoints,
    responsive or not. `changed` is called when `addresses` changes; after rerouting new connections, the owner calls
    `reroute_pending`. `ipv6` is None if this node has no IPv6.
    """

    network: Callable[[], str]
    endpoints: Callable[[], Container[str]]
    changed: Callable[[], None]
    ipv6: Embedding | None = None

    def __post_init__(self) -> None:
        self.addresses: frozenset[str] = frozenset()
        self._ejected: dict[Target, tuple[float, int]] = {}  # the time of the next probe, and the failed probes
        self._waiting: Mapping[bytes, Target] = {}
        self._suspects: set[Target] = set()  # targets with a connection unanswered since the last poll

    async def watch(self) -> None:
        """Polls for unanswered connections and probes their endpoints, until cancelled."""
        while True:
            began_s, took_s = time.monotonic(), 0.0
            if known := self.network():
                try:
                    self._take(await asyncio.to_thread(conntrack.unanswered, IPv4Network(known), self.ipv6))
                except OSError as error:
                    log.warning("services.silence_unknown", cause=error.strerror, retry_in_s=_RETRY_S)
                    await asyncio.sleep(_RETRY_S)
                    continue
                took_s = time.monotonic() - began_s
                await self._ask(time.monotonic())
            fast = bool(self._waiting)
            least_s, factor = (_FAST_POLL_S, _FAST_PAUSE_FACTOR) if fast else (_POLL_S, _PAUSE_FACTOR)
            await asyncio.sleep(max(least_s, took_s * factor))

    def _take(self, found: Mapping[bytes, Target]) -> None:
        """Records the unanswered connections, and marks as suspects the targets of those that were there last time
        too."""
        self._suspects = {found[flow] for flow in found.keys() & self._waiting.keys()} - self._ejected.keys()
        self._waiting = found

    async def _ask(self, now_s: float) -> None:
        """Probes the suspects and the ejected endpoints that are due, and updates `addresses`."""
        if self._ejected:
            known = self.endpoints()
            self._ejected = {target: when for target, when in self._ejected.items() if target[0] in known}
        due = [*self._suspects, *(target for target, (at_s, _) in self._ejected.items() if at_s <= now_s)][:_PROBES_MAX]
        for target, answers in zip(due, await asyncio.gather(*map(_answers, due)), strict=True):
            if answers:
                if self._ejected.pop(target, None):
                    log.info("services.endpoint_answers_again", endpoint=_written(target))
                continue
            if target not in self._ejected:
                log.warning("services.endpoint_silent", endpoint=_written(target))
            _, failures = self._ejected.get(target, (0.0, 0))
            self._ejected[target] = (
                now_s + exponential_delay(failures, first=_REPROBE_S, limit=_REPROBE_S_MAX),
                failures + 1,
            )
        addresses = frozenset(address for address, _ in self._ejected)
        SILENT.set(len(addresses))
        if addresses != self.addresses:
            self.addresses = addresses
            self.changed()

    async def reroute_pending(self) -> None:
        """Deletes the pending connections to unresponsive endpoints, so that their next packets go elsewhere."""
        if self.addresses and (known := self.network()):
            try:
                await asyncio.to_thread(_forget, IPv4Network(known), self.addresses, self.ipv6)
            except OSError as error:
                log.warning("services.flows_kept", cause=error.strerror)


def _forget(network: IPv4Network, silent: frozenset[str], ipv6: Embedding | None) -> None:
    """Deletes the unanswered connections to silent addresses. It reads the table again, because deleting a connection
    that was answered meanwhile would break it."""
    waiting = conntrack.unanswered(network, ipv6)
    conntrack.forget(flow for flow, (address, _) in waiting.items() if address in silent)


def _written(target: Target) -> str:
    """Formats a target as ADDRESS:PORT."""
    return f"{target[0]}:{target[1]}"


async def _answers(target: Target) -> bool:
    """Returns whether the target responds to a TCP connect. A refusal counts as a response."""
    try:
        async with asyncio.timeout(_PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(*target)
        writer.transport.abort()
    except ConnectionRefusedError, ConnectionResetError:
        return True
    except OSError, TimeoutError:
        return False
    return True
