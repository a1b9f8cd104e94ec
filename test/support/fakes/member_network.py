"""Simulates the network between coordinators: seeded `coordinator.raft.link.Transport`s on a virtual clock.

It behaves worse than the real network can. Messages on one link stay in order unless `reorder` is set. They are lost,
duplicated or delayed individually, where TCP would break the connection, and a message sent before its target restarted
can reach the restarted target. A link is up when both hosts are up, neither direction is cut and the target accepts the
source. When a link goes down, its source is notified (`on_lost`); it reconnects automatically.

A run is determined by the seed and the calls made. Addresses are ignored unless a member has one, in which case it is
reachable only at that address.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from cloudless.coordinator.raft.core.messages import AppendEntries, SnapshotChunk
from cloudless.coordinator.raft.link import AnyMessage, Forward, Transport
from cloudless.coordinator.raft.network.wire import decode, encode

BACKLOG_BYTES_MAX = 64 * 2**20  # as in the real transport, messages beyond this backlog are dropped


@dataclass(slots=True)
class MemberLinkQuality:
    """Times are in seconds, and probabilities are per message. May be changed while the simulation runs."""

    delay_min_s: float = 0.000_2
    delay_max_s: float = 0.002
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0  # the message may overtake earlier ones
    late: float = 0.0  # the message is delayed by up to `late_max_s`, and others overtake it
    late_max_s: float = 2.0
    bytes_per_s: float = 0.0  # of each link; 0: no limit
    silence_s: float = 2.0  # how long a cut goes unnoticed
    reconnect_s: float = 0.2  # the longest delay before a usable link reconnects


class MemberNetwork:
    """`loop` defaults to the running loop. With `through_wire`, every message is encoded and decoded, and a codec error
    fails the simulation."""

    def __init__(
        self,
        rng: random.Random,
        quality: MemberLinkQuality | None = None,
        *,
        loop: asyncio.AbstractEventLoop | None = None,
        through_wire: bool = False,
    ) -> None:
        self.quality = quality or MemberLinkQuality()
        self.sent = self.delivered = self.lost = 0
        self._rng = rng
        self._loop = loop
        self._wire: tuple[Callable[[AnyMessage], bytes], Callable[[bytes], AnyMessage]] | None = None
        if through_wire:
            self._wire = encode, decode
        self._live: dict[str, MemberTransport] = {}
        self._cut: dict[tuple[str, str], int] = {}  # directed; the number identifies each cut
        self._cuts = 0
        self._slow_s: dict[tuple[str, str], float] = {}

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
        return self._loop

    def transport(self, member: str, *, address: str = "") -> MemberTransport:
        """Creates a transport for this member, and crashes its previous one if that is still running. The transport is
        active after `start`. With an empty `address`, it is reachable at any address."""
        self.crash(member)
        return MemberTransport(self, member, address)

    # faults

    def cut(self, source: str, target: str) -> None:
        """Nothing that `source` sends reaches `target` any more. One-way: cut both ways for a full partition."""
        if (source, target) in self._cut:
            return
        self._cuts += 1
        self._cut[source, target] = number = self._cuts
        self.loop.call_at(self.loop.time() + self.quality.silence_s, self._notice_cut, source, target, number)

    def partition(self, *groups: tuple[str, ...]) -> None:
        """Members of different groups no longer reach each other; other cuts stay."""
        for group in groups:
            for other in groups:
                if group is not other:
                    for source in group:
                        for target in other:
                            self.cut(source, target)

    def heal(self, source: str = "", target: str = "") -> None:
        """Ends this one-way cut; without arguments all of them."""
        ways = [(source, target)] if source else list(self._cut)
        for way in ways:
            self._cut.pop(way, None)
        for way in ways:
            self._redial(*way)
            self._redial(way[1], way[0])

    def slow(self, source: str, target: str, *, delay_s: float) -> None:
        """Adds this delay to every message in this direction. 0 removes the delay."""
        self._slow_s[source, target] = delay_s

    def crash(self, member: str) -> None:
        """Kills the member: its transport closes and its peers are notified. Messages in flight still arrive."""
        dead = self._live.pop(member, None)
        if dead is None:
            return
        dead.end()
        for other in list(self._live.values()):
            link = other.links.get(member)
            if link is not None and link.up:
                self._after_delay(other.break_link, member, link.generation)

    def is_cut(self, source: str, target: str) -> bool:
        return (source, target) in self._cut

    # what transports call

    def started(self, transport: MemberTransport) -> None:
        self._live[transport.member] = transport
        for other in list(self._live.values()):
            self._redial(other.member, transport.member)

    def reachable(self, source: str, target: str) -> bool:
        """Whether a connection from one to the other could be made now."""
        there, here = self._live.get(target), self._live.get(source)
        if there is None or source in there.refused or here is None:
            return False
        if there.address and here.addresses.get(target) != there.address:
            return False
        return (source, target) not in self._cut and (target, source) not in self._cut

    def dial(self, transport: MemberTransport, target: str) -> None:
        pause_s = self._rng.uniform(0.0, self.quality.reconnect_s)
        self.loop.call_at(self.loop.time() + pause_s, transport.try_link, target)

    def carry(self, link: Link, source: str, target: str, message: AnyMessage) -> bool:
        quality, rng, now_s = self.quality, self._rng, self.loop.time()
        departs_s = now_s
        if quality.bytes_per_s:
            size = _size_bytes(message)
            departs_s = max(now_s, link.busy_until_s)
            if (departs_s - now_s) * quality.bytes_per_s + size > BACKLOG_BYTES_MAX:
                return False
            departs_s = link.busy_until_s = departs_s + size / quality.bytes_per_s
        self.sent += 1
        cargo: AnyMessage | bytes = self._wire[0](message) if self._wire else message
        if quality.loss and rng.random() < quality.loss:
            self.lost += 1
            return True
        copies = 2 if quality.duplicate and rng.random() < quality.duplicate else 1
        for _ in range(copies):
            at_s = departs_s + rng.uniform(quality.delay_min_s, quality.delay_max_s)
            if self._slow_s:
                at_s += self._slow_s.get((source, target), 0.0)
            if quality.late and rng.random() < quality.late:
                at_s += rng.uniform(0.0, quality.late_max_s)
            elif not (quality.reorder and rng.random() < quality.reorder):
                # A nanosecond between two messages keeps their order in the loop's heap.
                at_s = link.last_arrival_s = max(at_s, link.last_arrival_s + 1e-9)
            self.loop.call_at(at_s, self._arrive, source, target, cargo)
        return True

    # internals

    def _arrive(self, source: str, target: str, cargo: AnyMessage | bytes) -> None:
        there = self._live.get(target)
        if there is None or (source, target) in self._cut or source in there.refused:
            self.lost += 1
            return
        self.delivered += 1
        there.on_message(source, self._wire[1](cargo) if self._wire and isinstance(cargo, bytes) else cargo)  # type: ignore[arg-type]

    def _notice_cut(self, source: str, target: str, number: int) -> None:
        if self._cut.get((source, target)) != number:
            return  # healed before it was noticed
        # A connection needs traffic in both directions, so both ends drop it.
        for near, far in ((source, target), (target, source)):
            transport = self._live.get(near)
            link = transport.links.get(far) if transport else None
            if transport and link and link.up:
                transport.break_link(far, link.generation)

    def _redial(self, source: str, target: str) -> None:
        """Reconnects each of the two members that wants a connection to the other."""
        for near, far in ((source, target), (target, source)):
            transport = self._live.get(near)
            link = transport.links.get(far) if transport else None
            if transport and link and not link.up:
                self.dial(transport, far)

    def _after_delay(self, callback: Callable[..., None], *arguments: object) -> None:
        delay_s = self._rng.uniform(self.quality.delay_min_s, self.quality.delay_max_s)
        self.loop.call_at(self.loop.time() + delay_s, callback, *arguments)


@dataclass(slots=True)
class Link:
    """One direction from a transport to a member. `generation` counts its connections."""

    up: bool = False
    generation: int = 0
    last_arrival_s: float = 0.0
    busy_until_s: float = 0.0


class MemberTransport(Transport):
    """The transport of one member until it restarts. Its attributes are for the network and for tests."""

    def __init__(self, network: MemberNetwork, member: str, address: str = "") -> None:
        self.member = member
        self.address = address
        self.addresses: Mapping[str, str] = {}  # the addresses that it dials
        self.links: dict[str, Link] = {}
        self.refused: frozenset[str] = frozenset()
        self.on_message: Callable[[str, AnyMessage], None] = _nobody
        self._on_lost: Callable[[str], None] = _nobody_lost
        self._network = network
        self._running = False

    def start(self, on_message: Callable[[str, AnyMessage], None], on_lost: Callable[[str], None]) -> None:
        self.on_message, self._on_lost = on_message, on_lost
        self._running = True
        self._network.started(self)

    def connect(self, members: Mapping[str, str]) -> None:
        wanted = sorted(member for member in members if member != self.member)
        for member in [m for m in wanted if m in self.links and self.addresses[m] != members[m]]:
            if self.links.pop(member).up:  # the member's address changed
                self._network.loop.call_soon(self._on_lost, member)
        self.addresses = dict(members)
        self.links = {member: self.links.get(member) or Link() for member in wanted}
        if self._running:
            for member in wanted:
                if not self.links[member].up:
                    self._network.dial(self, member)

    def refuse(self, members: frozenset[str]) -> None:
        self.refused = members
        if not self._running:
            return
        for member in sorted(members):
            there = self._network._live.get(member)
            link = there.links.get(self.member) if there else None
            if there and link and link.up:
                self._network._after_delay(there.break_link, self.member, link.generation)

    def send(self, to: str, message: AnyMessage) -> bool:
        link = self.links.get(to)
        if link is None or not link.up:
            return False
        return self._network.carry(link, self.member, to, message)

    def flush(self) -> None:
        """Does nothing, because messages are not buffered."""

    def backlog_bytes(self, to: str) -> int:
        link = self.links.get(to)
        if link is None or not self._network.quality.bytes_per_s:
            return 0
        return int(max(0.0, link.busy_until_s - self._network.loop.time()) * self._network.quality.bytes_per_s)

    async def close(self) -> None:
        if self._network._live.get(self.member) is self:
            self._network.crash(self.member)

    # what the network calls

    def end(self) -> None:
        """Stops all further callbacks and sends."""
        self._running = False
        self.links = {}
        self.on_message, self._on_lost = _nobody, _nobody_lost

    def try_link(self, target: str) -> None:
        link = self.links.get(target)
        if link is None or link.up or not self._network.reachable(self.member, target):
            return  # it is dialed again when it becomes reachable
        link.up = True
        link.generation += 1
        link.busy_until_s = 0.0

    def break_link(self, target: str, generation: int) -> None:
        link = self.links.get(target)
        if link is None or not link.up or link.generation != generation:
            return
        link.up = False
        self._on_lost(target)
        if self._running and self._network.reachable(self.member, target):
            self._network.dial(self, target)


def _size_bytes(message: AnyMessage) -> int:
    """The approximate size on the wire."""
    if isinstance(message, AppendEntries):
        return 64 + sum(len(entry.data) + 4 for entry in message.entries)
    if isinstance(message, SnapshotChunk):
        return 64 + len(message.data) + len(message.configuration)
    if isinstance(message, Forward):
        return 64 + sum(len(entry) + 4 for entry in message.entries)
    return 64


def _nobody(sender: str, message: AnyMessage) -> None:
    """The default callback, which does nothing."""


def _nobody_lost(member: str) -> None:
    """The default callback, which does nothing."""
