"""Overlay mesh endpoints on loopback for tests, with real sockets and certificates, and packets instead of replicas."""

from __future__ import annotations

import asyncio
import random
import socket
import struct
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv6Address
from typing import Final

from cloudless.agent.overlay.fastpath import FastPath
from cloudless.agent.overlay.lookups import Lookups
from cloudless.agent.overlay.mesh import Mesh
from cloudless.agent.overlay.nat_discovery import NatTraversal
from cloudless.agent.overlay.relaying import NodeRelay
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay.routing import Peer
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import read_certificate
from cloudless.testing.network.fastpath import IPV6, OFFLOAD_BYTES, device_pair, packets_at, require_fast_path
from cloudless.testing.waiting import eventually

NAMES: Final = ("a", "b", "c")


def packet(source: str, destination: str, payload: bytes = b"hello") -> bytes:
    """An IPv4 packet."""
    header = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(payload), 0, 0, 64, 17, 0)
    return header + bytes(map(int, source.split("."))) + bytes(map(int, destination.split("."))) + payload


def packet_ipv6(source: str, destination: str, payload: bytes = b"hello") -> bytes:
    """Like `packet`, between the corresponding addresses in `IPV6`."""
    ends = b"".join(IPv6Address(IPV6.of(each)).packed for each in (source, destination))
    return struct.pack("!IHBB", 6 << 28, len(payload), 17, 64) + ends + payload


class MeshNode:
    """One node of `NAMES`, with an address for its replica.

    It requests relaying from `coordinators` (host:port) and from the nodes at `relays`. `relay_bytes` is the rate per
    second at which it relays for others. `fast` enables the fast path.
    """

    def __init__(
        self,
        name: str,
        credentials: Credentials,
        *,
        port: int = 0,
        mtu: int = 1280,
        coordinators: tuple[str, ...] = (),
        fast: bool = False,
        relays: tuple[str, ...] = (),
        relay_bytes: int = 0,
        lookups: Lookups | None = None,
    ) -> None:
        if fast:
            require_fast_path()
        self.name = name
        self.credentials = credentials
        self.socket = UdpSocket("127.0.0.1", port)
        self.got: list[bytes] = []
        self.refused: list[bytes] = []
        self._device, self._kernel = device_pair()
        self.fast = FastPath(self._device.fileno(), self.socket, IPV6) if fast else None
        self.outside = NatTraversal(credentials, self.socket, coordinators=lambda: coordinators, relays=lambda: relays)

        def peers() -> dict[str, Peer]:
            return {name: found.peer for name, found in self.mesh.neighbours.items()}

        self.mesh = Mesh(
            credentials,
            self.socket,
            mtu=mtu,
            deliver=self._deliver,
            refuse=self.refused.append,
            outside=self.outside,
            fast=self.fast,
            ipv6=IPV6,
            lookups=lookups,
            relay=NodeRelay(self.socket, peers, bytes_per_s=relay_bytes) if relay_bytes else None,
        )
        loop = asyncio.get_running_loop()
        loop.add_reader(self.socket.fileno(), self.mesh.read)
        loop.add_reader(self._device.fileno(), self._carry)
        loop.add_reader(self._kernel.fileno(), self._take)
        self.address = f"10.160.{NAMES.index(name)}.9"

    def carry(self, packets: list[bytes]) -> None:
        """Sends packets from this node's replica, as the kernel would."""
        for packet in packets:
            self._kernel.send(bytes(OFFLOAD_BYTES) + packet)
        self._carry()

    def _carry(self) -> None:
        self.mesh.carry(self.fast.carry() if self.fast is not None else _packets(self._device))

    def _deliver(self, packet: bytes) -> None:
        self._device.send(bytes(OFFLOAD_BYTES) + packet)

    def _take(self) -> None:
        self.got.extend(_packets(self._kernel))

    def peer(self) -> Peer:
        key = read_certificate(self.credentials.chain_pem).public_key_sha256
        subnet = self.address.removesuffix(".9") + ".0/24"
        return Peer(self.name, key, (subnet,), (("127.0.0.1", self.socket.port),))

    async def sends(self, other: MeshNode, payload: bytes = b"hello") -> bool:
        """Sends one packet without retries, and returns whether it arrived."""
        data = packet(self.address, other.address, payload)
        self.carry([data])
        await eventually(lambda: data in other.got or self.refused)
        return data in other.got

    def stop(self) -> None:
        """Stops without notifying its peers."""
        loop = asyncio.get_running_loop()
        for end in (self.socket, self._device, self._kernel):
            loop.remove_reader(end.fileno())
            end.close()
        if self.fast is not None:
            self.fast.close()
            self.fast = None

    def close(self) -> None:
        self.mesh.close()
        self.stop()


def _packets(end: socket.socket) -> Iterator[bytes]:
    return (packet[OFFLOAD_BYTES:] for packet in packets_at(end))


class BadLine:
    """A lossy link between two nodes. `loss`, `doubled` and `late` are the shares of datagrams that are dropped,
    duplicated, and delayed by up to 20 ms."""

    def __init__(
        self, one: MeshNode, two: MeshNode, rng: random.Random, *, loss: float, doubled: float, late: float
    ) -> None:
        self._rng, self._loss, self._doubled, self._late = rng, loss, doubled, late
        self._loop = asyncio.get_running_loop()
        self._ends = [UdpSocket("127.0.0.1", 0) for _ in range(2)]
        at_one, at_two = self._ends
        for here, beyond, target in ((at_one, at_two, two), (at_two, at_one, one)):
            self._loop.add_reader(here.fileno(), self._take, here, beyond, ("127.0.0.1", target.socket.port))
        for node, other, end in ((one, two, at_one), (two, one, at_two)):
            node.mesh.update([node.peer(), replace(other.peer(), endpoints=(("127.0.0.1", end.port),))])

    def _take(self, here: UdpSocket, beyond: UdpSocket, target: tuple[str, int]) -> None:
        for datagram, _ in here.receive(1000):
            if self._rng.random() < self._loss:
                continue
            for _ in range(1 + (self._rng.random() < self._doubled)):
                wait_s = self._rng.random() * 0.02 if self._rng.random() < self._late else 0
                self._loop.call_later(wait_s, beyond.send, [datagram], target)

    def close(self) -> None:
        for end in self._ends:
            self._loop.remove_reader(end.fileno())
            end.close()


def know(*nodes: MeshNode) -> None:
    """Makes the two nodes peers."""
    peers = [node.peer() for node in nodes]
    for node in nodes:
        node.mesh.update(peers)
