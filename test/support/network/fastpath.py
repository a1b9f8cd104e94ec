"""One endpoint of the overlay's fast path for tests, with a socket pair as its TUN device and without aioquic."""

from __future__ import annotations

import os
import select
import socket
import struct
from collections.abc import Iterator
from typing import Final

from aioquic.quic.crypto import CryptoContext
from aioquic.quic.packet import QuicProtocolVersion

from cloudless.agent.overlay import fastpath, quic
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay.embedded import Embedding
from cloudless.testing.missing import missing

IPV6: Final = Embedding("test")
OFFLOAD_BYTES: Final = 10  # struct virtio_net_hdr
_SO_SNDBUFFORCE: Final = 32
_MARK: Final = b"\0 that was all"  # not a valid QUIC packet
_PATIENCE_S: Final = 60.0


def require_fast_path() -> None:
    if why := fastpath.why_unavailable():
        missing(f"the overlay's fast path: {why}")


def device_pair() -> tuple[socket.socket, socket.socket]:
    """A substitute for a TUN device: the program's end and the kernel's end."""
    pair = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    for end in pair:
        end.setblocking(False)
        end.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE if os.geteuid() == 0 else socket.SO_SNDBUF, 2**20)
    return pair


def packets_at(end: socket.socket) -> Iterator[bytes]:
    """The packets received there, each with its `struct virtio_net_hdr`."""
    while True:
        try:
            yield end.recv(70000)
        except BlockingIOError:
            return


class Side:
    """One side of a session. `number` is 0 or 1, and its replica's address is 10.160.`number`.9."""

    def __init__(self, number: int, host: str = "127.0.0.1") -> None:
        require_fast_path()
        self.address = f"10.160.{number}.9"
        self.name = b"side-id%d" % number  # the connection id that the peer sends to
        self.udp = UdpSocket(host, 0)
        self.device, self.kernel = device_pair()
        self.path = fastpath.FastPath(self.device.fileno(), self.udp, IPV6)
        self.path.route({0x0AA000 + number: "here", 0x0AA001 - number: "there"}, here="here")
        self.sealer = CryptoContext()
        self.secret = b"%d" % number * 32
        self.sealer.setup(cipher_suite=quic.CIPHER, secret=self.secret, version=QuicProtocolVersion.VERSION_1)
        self._library = fastpath._library()
        self._channel = self._library.add(self.path._path, 1, 0)
        self.state = fastpath._State.from_address(self._channel)
        self._marks = 0  # marker packets in flight to this side

    def meet(self, other: Side, *, at: str = "127.0.0.1") -> None:
        """Sets up the session with the peer at this address."""
        self._at = at, other.udp.port
        self._other = other
        library, channel = self._library, self._channel
        assert library.key(channel, quic.keys(self.secret) + quic.keys(other.secret), 0)
        address = fastpath._sockaddr(self._at, v6=self.udp.v6)
        assert library.at(channel, address, len(address), other.name, len(other.name))
        assert library.name(self.path._path, self.name, channel)
        library.choose(channel, 1)

    def seal(self, other: Side, frames: bytes) -> bytes:
        """A packet for the other side."""
        number = self.state.next_number
        self.state.next_number += 1
        return self.sealer.encrypt_packet(b"\x43" + other.name + struct.pack("!I", number), frames, number)

    def sends(self, other: Side, *datagrams: bytes) -> tuple[list[bytes], list[bytes]]:
        """Returns the packets that the other side passes to Python, and those that its kernel receives."""
        self.udp.send(datagrams, self._at)
        self._mark()
        return other.takes()

    def _mark(self) -> None:
        """Sends a marker. On a busy machine even loopback packets arrive late, but they stay in order."""
        self.udp.send([_MARK], self._at)
        self._other._marks += 1

    def takes(self) -> tuple[list[bytes], list[bytes]]:
        left: list[bytes] = []
        taken: list[bytes] = []
        while True:
            for datagram, _ in self.path.receive():
                if datagram == _MARK:
                    self._marks -= 1
                else:
                    left.append(datagram)
            taken += packets_at(self.kernel)
            if self._marks <= 0:
                return left, taken
            assert select.select([self.udp.fileno()], [], [], _PATIENCE_S)[0], "a sent packet did not arrive"

    def carries(self, *packets: bytes) -> list[bytes]:
        """Injects packets as the kernel would, each with its `struct virtio_net_hdr`. Returns those passed to
        Python."""
        for packet in packets:
            self.kernel.send(packet)
        left = list(self.path.carry())
        self._mark()
        return left

    def close(self) -> None:
        self._library.remove(self._channel)
        self.path.close()
        for end in (self.udp, self.device, self.kernel):
            end.close()
