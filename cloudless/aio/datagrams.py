"""Provides one UDP socket for all peers, which sends and receives datagrams in batches.

On Linux 5.0 and later, a run of equal-sized datagrams passes through one system call as one buffer (UDP_SEGMENT to
send, UDP_GRO to receive; see udp(7)). System calls are the main cost here.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.overlay.paths import Endpoint

_SOL_UDP, _UDP_SEGMENT, _UDP_GRO = 17, 103, 104
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_SEGMENTS_MAX: Final = 64
_BUFFER_BYTES: Final = 65536
_ANCILLARY_BYTES: Final = 64
_SOCKET_BYTES: Final = 4 * 2**20


def bound(host: str, port: int) -> socket.socket:
    """Creates and binds the non-blocking socket of a `UdpSocket`. Raises OSError."""
    if host == "::" and not has_ipv6():
        host = "0.0.0.0"  # noqa: S104 - any peer may send to this socket
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    made = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        if family == socket.AF_INET6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        for option, forced in ((socket.SO_RCVBUF, _SO_RCVBUFFORCE), (socket.SO_SNDBUF, _SO_SNDBUFFORCE)):
            made.setsockopt(socket.SOL_SOCKET, option, _SOCKET_BYTES)
            with contextlib.suppress(OSError):  # a privileged process may exceed the system limit
                made.setsockopt(socket.SOL_SOCKET, forced, _SOCKET_BYTES)
        made.bind((host, port))
    except OSError:
        made.close()
        raise
    return made


class UdpSocket:
    """Wraps a UDP socket bound to `host:port`; port 0 picks a free port. `::` is dual-stack, or IPv4 only on a host
    without IPv6. `opened` replaces them with a result of `bound`. Raises OSError."""

    def __init__(self, host: str = "", port: int = 0, *, opened: socket.socket | None = None) -> None:
        self._socket = opened or bound(host, port)
        self.v6 = self._socket.family == socket.AF_INET6
        self.port: int = self._socket.getsockname()[1]
        self.joins = self._can_join()
        self._buffer = bytearray(_BUFFER_BYTES)

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def receive(self, at_least: int) -> Iterator[tuple[bytes, Endpoint]]:
        """Yields pending datagrams until none is left or at least `at_least` have been yielded."""
        given = 0
        view = memoryview(self._buffer)
        while given < at_least:
            try:
                length, ancillary, _, address = self._socket.recvmsg_into([self._buffer], _ANCILLARY_BYTES)
            except (BlockingIOError, InterruptedError):
                return
            except OSError:
                return  # an error from an earlier send; QUIC detects the loss itself
            size = length
            for level, kind, value in ancillary:
                if level == _SOL_UDP and kind == _UDP_GRO:
                    size = struct.unpack("=i", value[:4])[0]
            endpoint = (str(address[0]).removeprefix("::ffff:"), int(address[1]))
            for start in range(0, length, max(1, size)):
                given += 1
                yield bytes(view[start : min(start + size, length)]), endpoint

    def send(self, datagrams: Sequence[bytes], endpoint: Endpoint) -> None:
        """Sends the datagrams in order. Unsendable datagrams are dropped, which QUIC treats as loss. Causes: the link
        is down or full, the datagram exceeds its MTU, or the device lacks the address family."""
        start = 0
        while start < len(datagrams):
            end = self._run(datagrams, start)
            ancillary = []
            if end - start > 1:
                ancillary = [(_SOL_UDP, _UDP_SEGMENT, struct.pack("=H", len(datagrams[start])))]
            try:
                self._socket.sendmsg(datagrams[start:end], ancillary, 0, self._address(endpoint))
            except OSError as error:
                if end - start > 1 and error.errno in (errno.EIO, errno.EOPNOTSUPP):
                    self.joins = False  # the driver does not support UDP_SEGMENT
                    continue
                if end - start > 1 and error.errno in (errno.EINVAL, errno.EMSGSIZE):
                    for datagram in datagrams[start:end]:  # above the MTU; sent singly, they can be fragmented
                        self.send([datagram], endpoint)
            start = end

    def _run(self, datagrams: Sequence[bytes], start: int) -> int:
        """Returns the end index of a run that can be sent as one buffer: equal-sized datagrams, and a shorter last
        one."""
        size, end, total = len(datagrams[start]), start + 1, len(datagrams[start])
        while self.joins and end < len(datagrams) and end - start < _SEGMENTS_MAX and len(datagrams[end - 1]) == size:
            total += len(datagrams[end])
            if len(datagrams[end]) > size or total > _BUFFER_BYTES - 1000:
                break
            end += 1
        return end

    def _address(self, endpoint: Endpoint) -> tuple[str, int]:
        """Returns the endpoint as a socket address, with IPv4 mapped to IPv6 on an IPv6 socket."""
        host, port = endpoint
        return (f"::ffff:{host}", port) if self.v6 and ":" not in host else (host, port)

    def _can_join(self) -> bool:
        """Enables UDP_GRO, and returns whether the kernel supports both it and UDP_SEGMENT."""
        try:
            self._socket.setsockopt(_SOL_UDP, _UDP_GRO, 1)
            self._socket.getsockopt(_SOL_UDP, _UDP_SEGMENT)
        except OSError:
            return False
        return True


def has_ipv6() -> bool:
    """Returns whether an IPv6 socket can be bound on this host."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind(("::", 0))
    except OSError:
        return False
    return True
