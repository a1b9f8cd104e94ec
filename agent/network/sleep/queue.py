"""Keeps packets in the kernel until a verdict (nfnetlink_queue, linux/netfilter/nfnetlink_queue.h)."""

import contextlib
import errno
import socket
import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from cloudless.agent.network.kernel import netfilter, nft
from cloudless.agent.network.kernel.netlink import F_ACK, attribute, attributes, request
from cloudless.errors import Internal

DROP, ACCEPT, REPEAT = 0, 1, 4
_PACKET, _VERDICT, _CONFIG = 0x0300, 0x0301, 0x0302
_PACKET_HEADER, _VERDICT_HEADER, _MARK, _PAYLOAD = 1, 2, 3, 10
_COMMAND, _PARAMETERS, _LENGTH = 1, 2, 3
_BIND, _COPY_PACKET, _HOOK_OUTPUT = 1, 2, 3
_BATCH_BEGIN, _BATCH_END, _NEW_RULE, _NFTABLES = 0x10, 0x11, 0x0A06, 10
_F_REQUEST, _F_CREATE_APPEND, _NESTED = 1, 0xC00, 0x8000
_SO_RCVBUFFORCE: Final = 33
_COPIED_BYTES: Final = 80
_BATCH: Final = 256


@dataclass(frozen=True, slots=True)
class Attempt:
    """Holds the ends of a TCP connection. `is_local` means that a program on this host opens it."""

    source: str
    source_port: int
    address: str
    port: int
    is_local: bool


def parse(packet: bytes, *, is_local: bool) -> Attempt | None:
    """Returns the ends of a packet's TCP connection, or None unless a TCP header directly follows the IP header."""
    if len(packet) >= 20 and packet[0] >> 4 == 4 and packet[9] == socket.IPPROTO_TCP:
        source, address, rest = packet[12:16], packet[16:20], packet[(packet[0] & 15) * 4 :]
    elif len(packet) >= 40 and packet[0] >> 4 == 6 and packet[6] == socket.IPPROTO_TCP:
        source, address, rest = packet[8:24], packet[24:40], packet[40:]
    else:
        return None
    if len(rest) < 4:
        return None
    source_port, port = struct.unpack_from("!HH", rest)
    return Attempt(str(ip_address(source)), source_port, str(ip_address(address)), port, is_local)


class PacketQueue:
    """Binds a kernel packet queue. When it closes, the kernel drops its packets, and TCP sends them again. Raises
    OSError."""

    def __init__(self, name: str, *, length: int) -> None:
        """Takes the first free queue number from a hash of `name`, because agents may share a machine."""
        self.socket = netfilter.open_socket()
        try:
            self._bind(0x4000 + zlib.crc32(name.encode()) % 0x8000, length)
        except OSError:
            self.socket.close()
            raise
        with contextlib.suppress(PermissionError):  # in a user namespace
            self.socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 2**20)
        self.socket.setblocking(False)

    def _bind(self, first: int, length: int) -> None:
        """Binds the first free one of 16 queue numbers, or raises `OSError` if none is free."""
        settings = attribute(_COMMAND, struct.pack("!BxH", _BIND, 0)) + attribute(_LENGTH, struct.pack("!I", length))
        settings += attribute(_PARAMETERS, struct.pack("!IB", _COPIED_BYTES, _COPY_PACKET))
        for number in range(first, first + 16):
            with contextlib.suppress(PermissionError):  # another program has it
                list(request(self.socket, _CONFIG, F_ACK, _header(number) + settings))
                self.number = number
                return
        raise OSError(errno.EBUSY, "no packet queue is free")

    def read(self) -> Iterator[tuple[int, Attempt | None]]:
        """Yields some of the new packets, with their ids."""
        for _ in range(_BATCH):
            try:
                data = self.socket.recv(4096)
            except OSError:  # drained, or the kernel has dropped packets that did not fit
                return
            if struct.unpack_from("=H", data, 4)[0] == _PACKET:
                fields = attributes(data[20:])
                packet_id, hook = struct.unpack_from("!I2xB", fields[_PACKET_HEADER])
                yield packet_id, parse(fields.get(_PAYLOAD, b""), is_local=hook == _HOOK_OUTPUT)

    def decide(self, packet_id: int, verdict: int, *, mark: int = 0) -> None:
        """Sends the verdict for a queued packet to the kernel, with an optional mark."""
        body = _header(self.number) + attribute(_VERDICT_HEADER, struct.pack("!II", verdict, packet_id))
        with contextlib.suppress(OSError):  # the client sends the packet again
            self.socket.send(_message(_VERDICT, 0, body + (attribute(_MARK, struct.pack("!I", mark)) if mark else b"")))

    def add_rule(self, table: str, chain: str) -> None:
        """Sends the packets of a chain here. `table` includes its family. Blocks."""
        try:
            nft.run(f"add rule {table} {chain} queue num {self.number}\n")
        except Internal:
            self._add_xtables_rule(table, chain)

    def _add_xtables_rule(self, table: str, chain: str) -> None:
        """Adds the rule with the NFQUEUE target as iptables-nft does, for a kernel without nft_queue. nft has no syntax
        for it."""
        family, name = table.split()
        target = attribute(1, b"NFQUEUE\0") + attribute(2, bytes(4)) + attribute(3, struct.pack("=H6x", self.number))
        expression = attribute(1 | _NESTED, attribute(1, b"target\0") + attribute(2 | _NESTED, target))
        rule = netfilter.header(socket.AF_INET if family == "ip" else socket.AF_INET6)
        rule += attribute(1, f"{name}\0".encode()) + attribute(2, f"{chain}\0".encode())
        rule += attribute(4 | _NESTED, expression)
        begin, end = (_message(kind, 0, _header(_NFTABLES)) for kind in (_BATCH_BEGIN, _BATCH_END))
        with netfilter.open_socket() as kernel:
            kernel.send(begin + _message(_NEW_RULE, _F_CREATE_APPEND | F_ACK, rule) + end)
            if number := -struct.unpack_from("=i", kernel.recv(4096), 16)[0]:
                raise OSError(number, "the kernel has neither nft_queue nor xt_NFQUEUE")


def _header(resource: int) -> bytes:
    return struct.pack("!BBH", 0, 0, resource)


def _message(kind: int, flags: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, flags | _F_REQUEST, 0, 0) + body
