"""Discovers the public address of this node's UDP socket with STUN (RFC 8489), and the available relays.

Relays are used when there is no direct path to a peer. Coordinators act as STUN servers and relays; nodes may also be
relays.
"""

import asyncio
import contextlib
import math
import os
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import KW_ONLY, InitVar, dataclass
from functools import partial
from ipaddress import ip_address
from typing import Final

import structlog

from cloudless.agent.overlay import metrics
from cloudless.aio.datagrams import UdpSocket
from cloudless.aio.waiting import wait_for_event
from cloudless.core.overlay import paths, relay, stun
from cloudless.core.overlay.paths import Endpoint, Nat, Path
from cloudless.core.overlay.subnets import endpoint as format_endpoint
from cloudless.identity import proof
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import load_key_pem

log = structlog.get_logger(__name__)

_TRIES_S: Final = (0.25, 0.5, 1.0)  # as in RFC 8489, 6.2.1, but with fewer retries, as discovery is periodic
_IDLE_INTERVAL_S: Final = 300.0


class _Server:
    def __init__(self, *, relays: bool, is_stun: bool) -> None:
        self.relays = relays
        self.is_stun = is_stun  # used for STUN; other servers are used only as relays
        self.cookie = bytes(relay.COOKIE_BYTES)
        self.rtt_s = math.inf
        self.admitted_at = -math.inf
        self.seen: Endpoint | None = None  # this node's address in the last response; None: there was no response


@dataclass(eq=False, repr=False)
class NatTraversal:
    """Discovers external addresses and registers with relays. Event loop only. `coordinators` and `more` return STUN
    servers as host:port; only the coordinators also relay. `relays` returns additional relays. `opened` returns the
    router's port mapping, and `own` the device's addresses. `learnt` is called when the node's external addresses
    change."""

    credentials: InitVar[Credentials]
    udp: UdpSocket
    _: KW_ONLY
    coordinators: Callable[[], Iterable[str]] = tuple
    more: Iterable[str] = ()
    relays: Callable[[], Iterable[str]] = tuple
    opened: Callable[[], Endpoint | None] = lambda: None
    own: Callable[[], Sequence[str]] = tuple
    learnt: Callable[[Sequence[Endpoint]], None] = lambda endpoints: None

    def __post_init__(self, credentials: Credentials) -> None:
        self.addresses: tuple[Endpoint, ...] | None = None  # None: not known yet
        self.nat = Nat.UNSEEN
        self._node_id = credentials.spiffe_id.name
        self._servers: dict[Endpoint, _Server] = {}
        self._found_from: tuple[tuple[str, ...], ...] = ((), ())  # the addresses that `_servers` was resolved from
        self._must_join = False
        self._asked: dict[bytes, asyncio.Future[stun.Message]] = {}
        self._joining: dict[Endpoint, asyncio.Task[Endpoint | None]] = {}
        self._moved = asyncio.Event()
        self.renew(credentials)

    def renew(self, credentials: Credentials) -> None:
        self._key = load_key_pem(credentials.key_pem)

    def moved(self) -> None:
        """Repeats the discovery and the relay registrations. Call it when the device's address may have changed."""
        self._moved.set()
        if any(server.admitted_at > -math.inf for server in self._servers.values()):
            self.join()

    async def run(self) -> None:
        """Discovers the external address periodically; behind a NAT, often enough to keep the mapping open. Runs until
        cancelled."""
        try:
            while True:
                self._moved.clear()
                await self.ask()
                nothing_to_keep = self.nat is not Nat.UNSEEN and not self.addresses
                await wait_for_event(self._moved, _IDLE_INTERVAL_S if nothing_to_keep else paths.KEEPALIVE_S)
        finally:
            for task in self._joining.values():
                task.cancel()

    async def ask(self) -> None:
        """Asks every STUN server for this node's external address, and updates the addresses and the NAT type."""
        await self._find_servers()
        if self._must_join:
            self._must_join = False
            self.join()
        servers = [(endpoint, server) for endpoint, server in self._servers.items() if server.is_stun]
        answers = await asyncio.gather(*(self._ask(*server) for server in servers))
        for (_, server), answer in zip(servers, answers, strict=True):
            server.seen = answer
        seen, own, port = [reply for reply in answers if reply is not None], self.own(), self.udp.port
        self.nat = paths.nat(seen, own=own, port=port)
        metrics.note_nat(self.nat)
        if seen:  # without any response, keep the previous addresses
            outside, opened = paths.outside(seen, own=own, port=port), self.opened()
            # Behind a second NAT, such as the provider's, the router's mapping is not reachable from outside.
            if opened is not None and opened not in outside and opened[0] in {host for host, _ in seen}:
                outside = (opened, *outside)
            self._learn(outside)

    def servers(self) -> list[tuple[str, bool, bool]]:
        """Returns each STUN server's address, whether it is a coordinator, and whether it answered the last request."""
        stun_servers = ((at, server) for at, server in self._servers.items() if server.is_stun)
        return [(format_endpoint(*at), server.relays, server.seen is not None) for at, server in stun_servers]

    def _learn(self, addresses: tuple[Endpoint, ...]) -> None:
        """Stores, logs and announces the node's public addresses if they have changed."""
        if addresses != self.addresses:
            self.addresses = addresses
            log.info("mesh.outside", addresses=[format_endpoint(*at) for at in addresses])
            self.learnt(addresses)

    @property
    def has_relays(self) -> bool:
        """Returns whether a relay may be usable shortly."""
        return self._must_join or any(server.relays for server in self._servers.values())

    def join(self) -> None:
        """Registers with the relays in the background, so that this node can use them and be reached through them. It
        registers again on each call, as a registration may have expired or be for an old address."""
        if self._addresses_of_servers() != self._found_from:  # the next regular discovery may be minutes away
            self._must_join = True
            self._moved.set()
        for endpoint, server in self._servers.items():
            if server.relays and endpoint not in self._joining:
                task = asyncio.get_running_loop().create_task(self._ask(endpoint, server, prove=True))
                self._joining[endpoint] = task
                task.add_done_callback(partial(self._joined, endpoint))

    def _joined(self, endpoint: Endpoint, _: asyncio.Task[Endpoint | None]) -> None:
        """Forgets the finished task that registered with the relay at this endpoint."""
        del self._joining[endpoint]

    def relayed(self, node_id: str) -> list[Path]:
        """Returns the paths to a peer through the relays that this node is registered with, fastest first."""
        since = time.monotonic() - relay.LIFETIME_S
        known = [(server.rtt_s, endpoint) for endpoint, server in self._servers.items() if server.admitted_at > since]
        return [Path(*endpoint, relay.alias(node_id)) for _, endpoint in sorted(known)]

    def take(self, datagram: bytes, source: Endpoint) -> tuple[bytes, Path] | None:
        """Unwraps a relayed datagram, and returns it with the path back to its sender. Returns None for a STUN
        response, which is consumed, and for unknown data."""
        if (inner := relay.unwrap(datagram)) is not None:
            server = self._servers.get(source)
            return (inner[1], Path(*source, inner[0])) if server is not None and server.relays else None
        answer = stun.decode(datagram)
        asked = self._asked.get(answer.transaction) if answer is not None and answer.kind == stun.SUCCESS else None
        if answer is not None and asked is not None and not asked.done():
            asked.set_result(answer)
        return None

    def _addresses_of_servers(self) -> tuple[tuple[str, ...], ...]:
        """Returns the addresses of the coordinators, and those of the relay nodes."""
        return tuple(self.coordinators()), tuple(self.relays())

    async def _find_servers(self) -> None:
        """Resolves the addresses of coordinators, STUN servers and relays, and replaces the server table."""
        found: dict[Endpoint, _Server] = {}
        coordinators, nodes = given = self._addresses_of_servers()
        kinds = ((True, True, coordinators), (False, True, self.more), (True, False, nodes))
        for relays, is_stun, addresses in kinds:
            for address in addresses:
                for endpoint in await _resolved(address):
                    known = self._servers.get(endpoint)
                    found.setdefault(endpoint, known or _Server(relays=relays, is_stun=is_stun))
        self._servers, self._found_from = found, given

    async def _ask(self, endpoint: Endpoint, server: _Server, *, prove: bool = False) -> Endpoint | None:
        """Asks a server for this node's external address; None if it does not answer. With `prove`, also proves this
        node's identity, which takes a second request if the last cookie is too old."""
        seen = None
        for _ in range(2 if prove else 1):
            attributes = {stun.COOKIE: server.cookie} if server.relays else {}
            if prove and any(server.cookie):
                key, signature = proof.prove(self._key, server.cookie)
                attributes |= {stun.USERNAME: self._node_id.encode(), stun.PROOF_KEY: key, stun.PROOF: signature}
            began = time.monotonic()
            answer = await self._answer(endpoint, attributes)
            if answer is None:
                break
            seen, server.rtt_s = stun.mapped(answer), time.monotonic() - began
            server.cookie = answer.attributes.get(stun.COOKIE, server.cookie)
            if stun.LIFETIME in answer.attributes:
                server.admitted_at = time.monotonic()
                break
        return seen

    async def _answer(self, endpoint: Endpoint, attributes: dict[int, bytes]) -> stun.Message | None:
        """Sends a STUN request with retries, and returns the response, or None if there is none."""
        transaction = os.urandom(stun.TRANSACTION_BYTES)
        request = stun.encode(stun.Message(stun.REQUEST, transaction, attributes))
        asked: asyncio.Future[stun.Message] = asyncio.get_running_loop().create_future()
        self._asked[transaction] = asked
        try:
            for timeout_s in _TRIES_S:
                self.udp.send([request], endpoint)
                await asyncio.wait([asked], timeout=timeout_s)
                if asked.done():
                    return asked.result()
            return None
        finally:
            del self._asked[transaction]


async def _resolved(address: str) -> list[Endpoint]:
    """Resolves `host:port` to its distinct UDP endpoints, or to an empty list on failure."""
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    with contextlib.suppress(ValueError):
        return [(str(ip_address(host)), int(port))]
    with contextlib.suppress(OSError, ValueError):
        found = await asyncio.get_running_loop().getaddrinfo(host, int(port), type=socket.SOCK_DGRAM)
        return list(dict.fromkeys((str(at[0]), int(at[1])) for *_, at in found))
    return []
