"""Reads connection-tracking entries, and deletes stale ones (ctnetlink).

The kernel keeps the NAT decision for a flow's first packet for as long as the client keeps sending. A UDP flow never
ends, so its datagrams would keep going to an address that is unused or belongs to another replica by then. An
unanswered TCP connection would keep retrying the same address.

An IPv6 address that embeds a fabric address is reported as that fabric address.
"""

import errno
import re
import socket
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_address
from typing import Final

from cloudless.agent.network.kernel import netfilter
from cloudless.agent.network.kernel.netfilter import header
from cloudless.agent.network.kernel.netlink import F_ACK, F_DUMP, attribute, attributes, request
from cloudless.core.overlay.embedded import Embedding

type Address = IPv4Address | IPv6Address
type End = tuple[Address, int]  # address and port

_GET, _DELETE = 0x0101, 0x0102  # message types of ctnetlink
_TUPLE_ORIG, _TUPLE_REPLY, _TUPLE_IP, _TUPLE_PROTO = 1, 2, 1, 2
_IP_SRC, _IP_DST, _IP6_SRC, _IP6_DST = 1, 2, 3, 4
_PROTO_NUM, _PROTO_SRC_PORT, _PROTO_DST_PORT = 1, 2, 3
_STATUS, _STATUS_MASK = 3, 26
_PROTOINFO, _PROTOINFO_TCP, _TCP_STATE, _ID = 4, 1, 1, 12
_TCP_OPEN: Final = range(2, 6)  # from SYN_RECV to CLOSE_WAIT, in which one side may still send
_SEEN_REPLY: Final = struct.pack("!I", 2)
_NESTED: Final = 0x8000


@dataclass(frozen=True, slots=True)
class Flow:
    """Describes a UDP flow from a client (`sent_from`) to `sent_to`, which is delivered to `answered_from`."""

    sent_to: End
    answered_from: Address
    sent_from: Address | None = None  # None matches any client

    def has(self, address: Address) -> bool:
        return address in (self.answered_from, self.sent_to[0], self.sent_from)


@dataclass(frozen=True, slots=True)
class Connection:
    """Describes a TCP connection or UDP flow to a server's `port`. A flow is open for as long as it is tracked."""

    id: bytes
    client: str
    port: int
    is_open: bool
    client_port: int = 0


def served_by(servers: Iterable[IPv4Address], ipv6: Embedding | None = None) -> dict[Address, list[Connection]]:
    """Returns the open and recently closed connections to each of these addresses. Blocks. Raises OSError."""
    found: dict[Address, list[Connection]] = {address: [] for address in servers}
    mentioned = re.compile(b"|".join(re.escape(address.packed) for address in found))
    with netfilter.open_socket() as kernel:
        for entry in _entries(kernel, ipv6, having=mentioned.search) if found else ():
            _, server, _ = _direction(entry.get(_TUPLE_REPLY, b""), ipv6)
            if server and server[0] in found and (client := _direction(entry[_TUPLE_ORIG], ipv6)[1]):
                state = attributes(attributes(entry.get(_PROTOINFO, b"")).get(_PROTOINFO_TCP, b"")).get(_TCP_STATE)
                identity, is_open = entry.get(_ID, b"") + client[1].to_bytes(2), not state or state[0] in _TCP_OPEN
                found[server[0]].append(Connection(identity, str(client[0]), server[1], is_open, client[1]))
    return found


def unanswered(network: IPv4Network, ipv6: Embedding | None = None) -> dict[bytes, tuple[str, int]]:
    """Returns the translated destinations of unanswered TCP connections to addresses in `network`, keyed as for
    `forget`. `ipv6` is None if this node has no IPv6. Blocks while the kernel dumps its table, unfiltered before Linux
    5.18. Raises OSError."""
    found = {}
    with netfilter.open_socket() as kernel:
        wanted = struct.pack("=HHI", 8, _STATUS, 0) + struct.pack("=HH", 8, _STATUS_MASK) + _SEEN_REPLY
        for entry in _entries(kernel, ipv6, wanted):
            if entry.get(_STATUS, b"")[3:] and entry[_STATUS][3] & _SEEN_REPLY[3]:
                continue
            sent_to, _, protocol = _direction(entry.get(_TUPLE_ORIG, b""), ipv6)
            _, source, _ = _direction(entry.get(_TUPLE_REPLY, b""), ipv6)
            if protocol == socket.IPPROTO_TCP and sent_to and source and sent_to[0] in network:
                found[entry[_TUPLE_ORIG]] = str(source[0]), source[1]
    return found


def forget(flows: Iterable[bytes]) -> None:
    """Deletes these entries, so that their next packets are translated again. Blocks. Raises OSError."""
    with netfilter.open_socket() as kernel:
        for original in flows:
            _forget(kernel, original)


def forget_datagrams(
    unwanted: Callable[[Flow], bool], ipv6: Embedding | None = None, *, of: IPv4Address | None = None
) -> int:
    """Deletes every tracked UDP flow that is `unwanted`, and returns the count. `ipv6`: as in `unanswered`. `of` is an
    optimization: only flows with this fabric address are examined. Blocks while the kernel dumps its table. Raises
    OSError if connection tracking is unavailable."""
    with netfilter.open_socket() as kernel:
        stale, packed = [], b"" if of is None else of.packed
        for entry in _entries(kernel, ipv6, having=lambda payload: packed in payload):
            flow = _datagrams(entry, ipv6)
            if flow is not None and unwanted(flow):
                stale.append(entry[_TUPLE_ORIG])
        for original in stale:
            _forget(kernel, original)
        return len(stale)


def is_own(address: Address) -> bool:
    """Returns whether this host has the address. Nothing is sent."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as probe:
        try:
            probe.bind((str(address), 0))
        except OSError:
            return False
    return True


def _entries(
    kernel: socket.socket, ipv6: Embedding | None, wanted: bytes = b"", *, having: Callable[[bytes], object] = bool
) -> Iterator[dict[int, bytes]]:
    """Dumps the connection-tracking table, and yields the attributes of each matching entry."""
    for family in (socket.AF_INET,) if ipv6 is None else (socket.AF_INET, socket.AF_INET6):
        for payload in request(kernel, _GET, F_DUMP, header(family) + wanted):
            if having(payload):
                yield attributes(payload[4:])


def _forget(kernel: socket.socket, original: bytes) -> None:
    """Deletes the connection-tracking entry with this original tuple, unless it has expired."""
    addresses = attributes(attributes(original).get(_TUPLE_IP, b""))
    family = socket.AF_INET if _IP_DST in addresses else socket.AF_INET6
    try:
        list(request(kernel, _DELETE, F_ACK, header(family) + attribute(_TUPLE_ORIG | _NESTED, original)))
    except OSError as error:
        if error.errno != errno.ENOENT:  # it has already expired
            raise


def _datagrams(found: Mapping[int, bytes], ipv6: Embedding | None) -> Flow | None:
    """Returns the flow of an entry; None if it is not UDP."""
    sent_to, client, protocol = _direction(found.get(_TUPLE_ORIG, b""), ipv6)
    _, source, _ = _direction(found.get(_TUPLE_REPLY, b""), ipv6)
    if protocol != socket.IPPROTO_UDP or not sent_to or not source:
        return None
    return Flow(sent_to, source[0], client[0] if client else None)


def _direction(direction: bytes, ipv6: Embedding | None) -> tuple[End | None, End | None, int]:
    """Returns the destination, source and protocol of one direction. Without ports, the first two are None."""
    parts = attributes(direction)
    ip, protocol = attributes(parts.get(_TUPLE_IP, b"")), attributes(parts.get(_TUPLE_PROTO, b""))
    to = _end(ip.get(_IP_DST) or ip.get(_IP6_DST, b""), protocol.get(_PROTO_DST_PORT, b""), ipv6)
    source = _end(ip.get(_IP_SRC) or ip.get(_IP6_SRC, b""), protocol.get(_PROTO_SRC_PORT, b""), ipv6)
    return to, source, int.from_bytes(protocol.get(_PROTO_NUM, b""))


def _end(address: bytes, port: bytes, ipv6: Embedding | None) -> End | None:
    """Decodes an address and a port, or returns None if either is missing."""
    if len(address) not in (4, 16) or len(port) != 2:
        return None
    carried = ipv6.read(address) if ipv6 is not None and len(address) == 16 else b""
    return ip_address(carried or address), int.from_bytes(port, "big")
