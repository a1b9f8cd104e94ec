"""Discovers the public address of this node's UDP socket with STUN (RFC 8489), and the available relays.

Relays are used when there is no direct path to a peer. Coordinators act as STUN servers and relays; nodes may also be
relays.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from ipaddress import ip_address
from typing import Final

import structlog

from cloudless.agent.overlay import metrics
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay import paths, relay, stun
from cloudless.core.overlay.paths import Endpoint, Nat, Path
from cloudless.core.overlay.subnets import endpoint as in_words
from cloudless.identity import proof
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import load_key_pem

log = structlog.get_logger(__name__)

_TRIES_S: Final = (0.25, 0.5, 1.0)  # RFC 8489, 6.2.1, and given up sooner: there is a next time
_RARELY_S: Final = 300.0


class _Server:
    def __init__(self, *, relays: bool, tells: bool) -> None:
        self.relays = relays
        self.tells = tells  # it is asked what it sees; the others are there where a relay is needed
        self.cookie = bytes(relay.COOKIE_BYTES)
        self.rtt_s = math.inf
        self.admitted_at = -math.inf
        self.seen: Endpoint | None = None  # where this node was when it asked last; None: there was no answer


class Outside:
    """Event loop only. `coordinators` and `more` give servers, as host:port; of them, only the coordinators relay, and
    `relays` gives others that do. `opened`: where the router lets others in.
    `own` gives the device's addresses; `learnt` is called with the node's addresses outside when they changed."""

    def __init__(
        self,
        credentials: Credentials,
        udp: UdpSocket,
        *,
        coordinators: Callable[[], Iterable[str]] = tuple,
        more: Iterable[str] = (),
        relays: Callable[[], Iterable[str]] = tuple,
        opened: Callable[[], Endpoint | None] = lambda: None,
        own: Callable[[], Sequence[str]] = tuple,
        learnt: Callable[[Sequence[Endpoint]], None] = lambda endpoints: None,
    ) -> None:
        self.addresses: tuple[Endpoint, ...] | None = None  # None: not known yet
        self.nat = Nat.UNSEEN
        self._node_id = credentials.spiffe_id.name
        self._udp = udp
        self._coordinators = coordinators
        self._more = more
        self._relays = relays
        self._opened = opened
        self._own = own
        self._learnt = learnt
        self._servers: dict[Endpoint, _Server] = {}
        self._found_from: tuple[tuple[str, ...], ...] = ((), ())  # the addresses that `_servers` was made of
        self._must_join = False
        self._asked: dict[bytes, asyncio.Future[stun.Message]] = {}
        self._joining: dict[Endpoint, asyncio.Task[Endpoint | None]] = {}
        self._moved = asyncio.Event()
        self.renew(credentials)

    def renew(self, credentials: Credentials) -> None:
        self._key = load_key_pem(credentials.key_pem)

    def moved(self) -> None:
        """The device may have another address, from which no relay knows it."""
        self._moved.set()
        if any(server.admitted_at > -math.inf for server in self._servers.values()):
            self.join()

    async def run(self) -> None:
        """Asks for the address now and then: as often as a NAT needs it to keep the way open, if there is one. Ends by
        cancellation."""
        try:
            while True:
                self._moved.clear()
                await self.ask()
                nothing_to_keep = self.nat is not Nat.UNSEEN and not self.addresses
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_RARELY_S if nothing_to_keep else paths.KEEPALIVE_S):
                        await self._moved.wait()
        finally:
            for task in self._joining.values():
                task.cancel()

    async def ask(self) -> None:
        """Asks every server now."""
        await self._find_servers()
        if self._must_join:
            self._must_join = False
            self.join()
        servers = [(endpoint, server) for endpoint, server in self._servers.items() if server.tells]
        answers = await asyncio.gather(*(self._ask(*server) for server in servers))
        for (_, server), answer in zip(servers, answers, strict=True):
            server.seen = answer
        seen, own, port = [each for each in answers if each is not None], self._own(), self._udp.port
        self.nat = paths.nat(seen, own=own, port=port)
        metrics.note_nat(self.nat)
        if seen:  # else all is as it was
            outside, opened = paths.outside(seen, own=own, port=port), self._opened()
            # Behind another router, or the provider's, what was opened is not where others are.
            if opened is not None and opened not in outside and opened[0] in {host for host, _ in seen}:
                outside = (opened, *outside)
            self._learn(outside)

    def servers(self) -> list[tuple[str, bool, bool]]:
        """Of each: where it is, whether it is a coordinator, and whether it answered last."""
        told = ((at, server) for at, server in self._servers.items() if server.tells)
        return [(in_words(*at), server.relays, server.seen is not None) for at, server in told]

    def _learn(self, addresses: tuple[Endpoint, ...]) -> None:
        if addresses != self.addresses:
            self.addresses = addresses
            log.info("mesh.outside", addresses=[in_words(*each) for each in addresses])
            self._learnt(addresses)

    # Relays

    @property
    def has_relays(self) -> bool:
        """Whether there may be one that can be used in a moment."""
        return self._must_join or any(server.relays for server in self._servers.values())

    def join(self) -> None:
        """Has the relays know this node, so that it can be reached through them and can use them. Returns at once. They
        may have forgotten it, or know it at an address that it has no more: so this is done anew each time."""
        if self._addresses_of_servers() != self._found_from:  # the next regular discovery may be minutes away
            self._must_join = True
            self._moved.set()
        for endpoint, server in self._servers.items():
            if server.relays and endpoint not in self._joining:
                task = asyncio.get_running_loop().create_task(self._ask(endpoint, server, prove=True))
                self._joining[endpoint] = task
                task.add_done_callback(partial(self._joined, endpoint))

    def _joined(self, endpoint: Endpoint, _: asyncio.Task[Endpoint | None]) -> None:
        del self._joining[endpoint]

    def relayed(self, node_id: str) -> list[Path]:
        """The ways to a peer through relays that know this node, the quickest first."""
        since = time.monotonic() - relay.LIFETIME_S
        known = [(server.rtt_s, endpoint) for endpoint, server in self._servers.items() if server.admitted_at > since]
        return [Path(*endpoint, relay.alias(node_id)) for _, endpoint in sorted(known)]

    # Datagrams

    def take(self, datagram: bytes, source: Endpoint) -> tuple[bytes, Path] | None:
        """What a relay hands on, and the way back to its sender. None: it was an answer, which is taken, or nothing
        that is known here."""
        if (inner := relay.unwrap(datagram)) is not None:
            server = self._servers.get(source)
            return (inner[1], Path(*source, inner[0])) if server is not None and server.relays else None
        answer = stun.decode(datagram)
        asked = self._asked.get(answer.transaction) if answer is not None and answer.kind == stun.SUCCESS else None
        if answer is not None and asked is not None and not asked.done():
            asked.set_result(answer)
        return None

    def _addresses_of_servers(self) -> tuple[tuple[str, ...], ...]:
        return tuple(self._coordinators()), tuple(self._relays())

    async def _find_servers(self) -> None:
        found: dict[Endpoint, _Server] = {}
        coordinators, nodes = given = self._addresses_of_servers()
        kinds = ((True, True, coordinators), (False, True, self._more), (True, False, nodes))
        for relays, tells, addresses in kinds:
            for address in addresses:
                for endpoint in await _resolved(address):
                    known = self._servers.get(endpoint)
                    found.setdefault(endpoint, known or _Server(relays=relays, tells=tells))
        self._servers, self._found_from = found, given

    async def _ask(self, endpoint: Endpoint, server: _Server, *, prove: bool = False) -> Endpoint | None:
        """Asks a server what it sees; None: it does not answer. With `prove`, it is shown who asks, which takes a
        second question where the cookie of the last answer is too old."""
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
        transaction = os.urandom(stun.TRANSACTION_BYTES)
        request = stun.encode(stun.Message(stun.REQUEST, transaction, attributes))
        asked: asyncio.Future[stun.Message] = asyncio.get_running_loop().create_future()
        self._asked[transaction] = asked
        try:
            for timeout_s in _TRIES_S:
                self._udp.send([request], endpoint)
                await asyncio.wait([asked], timeout=timeout_s)
                if asked.done():
                    return asked.result()
            return None
        finally:
            del self._asked[transaction]


async def _resolved(address: str) -> list[Endpoint]:
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    with contextlib.suppress(ValueError):
        return [(str(ip_address(host)), int(port))]
    with contextlib.suppress(OSError, ValueError):
        found = await asyncio.get_running_loop().getaddrinfo(host, int(port), type=socket.SOCK_DGRAM)
        return list(dict.fromkeys((str(at[0]), int(at[1])) for *_, at in found))
    return []
