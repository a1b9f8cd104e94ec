"""Implements a minimal rtnetlink client (RFC 3549) for bridges, veth pairs, addresses and routes.

A socket stays in the network namespace of the thread that opened it, wherever it is used later. The general-purpose
library is not used because it takes 90 ms and 23 MiB to import, for the dozen messages needed here. A replica starts
within tens of milliseconds, and an idle agent must stay small.
"""

import asyncio
import contextlib
import errno
import os
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_interface,
    ip_network,
)
from typing import Final, Self

from cloudless.agent.rootless import host as host_network

type Address = IPv4Address | IPv6Address
type Interface = IPv4Interface | IPv6Interface
type Network = IPv4Network | IPv6Network

_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_RTM_NEWLINK, _RTM_DELLINK, _RTM_GETLINK = 16, 17, 18
_RTM_SETLINK, _RTM_NEWADDR, _RTM_DELADDR, _RTM_GETADDR = 19, 20, 21, 22
_RTM_NEWROUTE, _RTM_DELROUTE, _RTM_GETROUTE, _RTM_NEWNEIGH = 24, 25, 26, 28
_AF_BRIDGE = 7  # `socket.AF_BRIDGE` is missing on some systems
_FAMILIES: Final = {4: socket.AF_INET, 6: socket.AF_INET6}
_F_REQUEST, F_ACK, _F_REPLACE, _F_EXCL, _F_CREATE, F_DUMP = 0x1, 0x4, 0x100, 0x200, 0x400, 0x300
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MTU, _IFLA_MASTER, _IFLA_LINKINFO, _IFLA_NET_NS_FD = 1, 3, 4, 10, 18, 28
_IFLA_PROTINFO, _BRPORT_MODE, _F_NESTED = 12, 4, 0x8000
_IFLA_GROUP: Final = 27
_INFO_KIND, _INFO_DATA, _VETH_PEER = 1, 2, 1
_IFA_ADDRESS, _IFA_LOCAL, _IFA_BROADCAST = 1, 2, 4
_IFA_F_NODAD = 0x02
_NDA_DST, _NDA_LLADDR, _NUD_PERMANENT = 1, 2, 0x80
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PRIORITY, _RTA_PREFSRC = 1, 4, 5, 6, 7
_RTA_METRICS, _RTAX_MTU = 8, 2
_IFF_UP = 1
_GROUP_IPV4_ADDRESSES, _GROUP_IPV4_ROUTES, _GROUP_IPV6_ADDRESSES = 0x10, 0x40, 0x100
_RT_TABLE_MAIN, _RTPROT_STATIC, _RT_SCOPE_UNIVERSE, _RT_SCOPE_LINK, _RTN_UNICAST = 254, 4, 0, 253, 1
_NAME_BYTES_MAX = 15
_TYPE_MASK = 0x3FFF
_BUFFER = 1 << 16


@dataclass(frozen=True, slots=True)
class Link:
    index: int
    name: str
    kind: str  # bridge, veth, ...; empty: a device
    master: int  # index of the bridge it belongs to; 0: none
    up: bool
    group: int = 0


@dataclass(frozen=True, slots=True)
class Route:
    network: IPv4Network
    link: int  # its index; 0: several
    gateway: IPv4Address | None


class Netlink:
    """Connects to the kernel's routing tables, for one thread at a time. Errors are OSError with the kernel's errno."""

    def __init__(self) -> None:
        """Opens and binds an rtnetlink socket in the current network namespace."""
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
        self._socket.bind((0, 0))
        self._sequence = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def links(self) -> list[Link]:
        return [_parse_link(payload) for payload in self._request(_RTM_GETLINK, F_DUMP, _link())]

    def link(self, name: str) -> Link | None:
        """Returns the link with this name, or None if there is none."""
        try:
            for payload in self._request(_RTM_GETLINK, F_ACK, _link() + attribute(_IFLA_IFNAME, _name(name))):
                return _parse_link(payload)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
        return None

    def add_bridge(self, name: str, *, address: bytes = b"") -> None:
        """Creates a bridge and sets it up. `address`: its hardware address, 6 bytes."""
        info = attribute(_IFLA_LINKINFO, attribute(_INFO_KIND, b"bridge\0"))
        if address:
            info += attribute(_IFLA_ADDRESS, address)
        self._change(_RTM_NEWLINK, _F_CREATE | _F_EXCL, _link(up=True) + attribute(_IFLA_IFNAME, _name(name)) + info)

    def add_link(self, name: str, *, kind: str) -> None:
        """Creates a link that needs no parameters. The errno is EOPNOTSUPP if the kernel lacks its kind."""
        info = attribute(_IFLA_LINKINFO, attribute(_INFO_KIND, _name(kind)))
        self._change(_RTM_NEWLINK, _F_CREATE | _F_EXCL, _link() + attribute(_IFLA_IFNAME, _name(name)) + info)

    def add_veth(
        self, name: str, *, master: int, peer: str, peer_namespace: int, peer_address: bytes, mtu: int
    ) -> None:
        """Creates a veth pair: `name` here, up and on the bridge with index `master`; `peer` in the namespace of the
        file descriptor `peer_namespace`, with the hardware address `peer_address` (6 bytes)."""
        other = _link() + attribute(_IFLA_IFNAME, _name(peer))
        other += _number(_IFLA_MTU, mtu) + attribute(_IFLA_ADDRESS, peer_address)
        other += _number(_IFLA_NET_NS_FD, peer_namespace)
        info = attribute(_INFO_KIND, b"veth\0") + attribute(_INFO_DATA, attribute(_VETH_PEER, other))
        body = _link(up=True) + attribute(_IFLA_IFNAME, _name(name))
        body += _number(_IFLA_MTU, mtu) + _number(_IFLA_MASTER, master)
        self._change(_RTM_NEWLINK, _F_CREATE | _F_EXCL, body + attribute(_IFLA_LINKINFO, info))

    def delete_link(self, index: int) -> None:
        self._change(_RTM_DELLINK, 0, _link(index))

    def set_up(self, index: int) -> None:
        self._change(_RTM_NEWLINK, 0, _link(index, up=True))

    def set_master(self, index: int, *, master: int) -> None:
        """Puts a link on the bridge with index `master`. Idempotent."""
        self._change(_RTM_NEWLINK, 0, _link(index) + _number(_IFLA_MASTER, master))

    def set_hairpin(self, index: int) -> None:
        """Enables hairpin mode: the bridge may send a frame back out of this link. Idempotent."""
        header = struct.pack("=BxHiII", _AF_BRIDGE, 0, index, 0, 0)
        mode = attribute(_BRPORT_MODE, b"\1")
        self._change(_RTM_SETLINK, 0, header + attribute(_IFLA_PROTINFO | _F_NESTED, mode))

    def set_mtu(self, index: int, mtu: int) -> None:
        self._change(_RTM_NEWLINK, 0, _link(index) + _number(_IFLA_MTU, mtu))

    def set_group(self, index: int, group: int) -> None:
        """Sets the link's group, which packet filters can match. Idempotent."""
        self._change(_RTM_NEWLINK, 0, _link(index) + _number(_IFLA_GROUP, group))

    def addresses(self, index: int, *, version: int = 4) -> list[Interface]:
        return [address for link, address in self.all_addresses(version=version) if link == index]

    def all_addresses(self, *, version: int = 4) -> list[tuple[int, Interface]]:
        """Returns all addresses of one IP version, each with the index of its link."""
        found = []
        header = struct.pack("=BBBBi", _FAMILIES[version], 0, 0, 0, 0)
        for payload in self._request(_RTM_GETADDR, F_DUMP, header):
            _, prefix, _, _, link = struct.unpack_from("=BBBBi", payload)
            fields = attributes(payload[8:])
            if (local := fields.get(_IFA_LOCAL) or fields.get(_IFA_ADDRESS)) is not None:
                found.append((link, ip_interface((local, prefix))))
        return found

    def add_address(self, index: int, interface: Interface) -> None:
        """Adds an address to a link. Idempotent."""
        body = _address(index, interface)
        if interface.version == 4 and interface.network.prefixlen < 31:
            body += attribute(_IFA_BROADCAST, interface.network.broadcast_address.packed)
        self._change(_RTM_NEWADDR, _F_CREATE | _F_REPLACE, body)

    def add_link_route(self, index: int, network: Network) -> None:
        """Routes a network to a link. Raises FileExistsError if a route to that network exists."""
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_EXCL, _route(index, network))

    def delete_address(self, index: int, interface: Interface) -> None:
        self._change(_RTM_DELADDR, 0, _address(index, interface))

    def routes(self, index: int, *, version: int = 4) -> list[Network]:
        """Returns the destinations of a link's routes in the main table, for one IP version."""
        found = []
        header = struct.pack("=BBBBBBBBI", _FAMILIES[version], 0, 0, 0, 0, 0, 0, 0, 0)
        for payload in self._request(_RTM_GETROUTE, F_DUMP, header):
            _, prefix, _, _, table = struct.unpack_from("=BBBBB", payload)
            fields = attributes(payload[12:])
            if table == _RT_TABLE_MAIN and fields.get(_RTA_OIF) == struct.pack("=i", index):
                found.append(ip_network((fields.get(_RTA_DST, bytes(4 if version == 4 else 16)), prefix)))
        return found

    def all_routes(self) -> list[Route]:
        """Returns the IPv4 unicast routes of all tables, because VPNs often have a table of their own."""
        found = []
        for payload in self._request(_RTM_GETROUTE, F_DUMP, struct.pack("=B11x", socket.AF_INET)):
            if payload[7] == _RTN_UNICAST:
                fields = attributes(payload[12:])
                (link,) = struct.unpack("=i", fields.get(_RTA_OIF, bytes(4)))
                gateway = IPv4Address(fields[_RTA_GATEWAY]) if _RTA_GATEWAY in fields else None
                found.append(Route(IPv4Network((fields.get(_RTA_DST, bytes(4)), payload[1])), link, gateway))
        return found

    def add_route(self, index: int, network: Network, *, metric: int = 0, source: Address | None = None) -> None:
        """Routes `network` to this link with this metric. `source`: the preferred source address. Idempotent."""
        body = _route(index, network, metric)
        if source is not None:
            body += attribute(_RTA_PREFSRC, source.packed)
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def add_narrow_route(self, index: int, network: Network, *, gateway: Address, mtu: int) -> None:
        """Routes `network` through the gateway, with a route MTU of `mtu` bytes. Idempotent."""
        body = _route(index, network, scope=_RT_SCOPE_UNIVERSE)
        body += attribute(_RTA_GATEWAY, gateway.packed)
        body += attribute(_RTA_METRICS, _number(_RTAX_MTU, mtu))
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def delete_route(self, index: int, network: Network, *, metric: int) -> None:
        self._change(_RTM_DELROUTE, 0, _route(index, network, metric))

    def add_default_route(self, index: int, gateway: Address) -> None:
        """Sets the default route through the gateway on this link. Idempotent."""
        body = _route_header(gateway.version, 0, _RT_SCOPE_UNIVERSE)
        body += attribute(_RTA_GATEWAY, gateway.packed) + _number(_RTA_OIF, index)
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def add_neighbour(self, index: int, address: Address, hardware: bytes) -> None:
        """Adds a permanent neighbour entry. Idempotent."""
        header = struct.pack("=BxxxiHBB", _FAMILIES[address.version], index, _NUD_PERMANENT, 0, 0)
        body = header + attribute(_NDA_DST, address.packed) + attribute(_NDA_LLADDR, hardware)
        self._change(_RTM_NEWNEIGH, _F_CREATE | _F_REPLACE, body)

    def _change(self, kind: int, flags: int, body: bytes) -> None:
        """Sends a netlink request that changes something, and waits for its acknowledgement."""
        for _ in self._request(kind, flags | F_ACK, body):
            pass

    def _request(self, kind: int, flags: int, body: bytes) -> Iterator[bytes]:
        self._sequence += 1
        return request(self._socket, kind, flags, body, sequence=self._sequence)


def request(kernel: socket.socket, kind: int, flags: int, body: bytes, *, sequence: int = 1) -> Iterator[bytes]:
    """Sends a request and yields the payloads of its response, skipping those of other sequence numbers. Raises OSError
    with the kernel's errno."""
    kernel.send(struct.pack("=IHHII", 16 + len(body), kind, flags | _F_REQUEST, sequence, 0) + body)
    while True:
        data, position = kernel.recv(_BUFFER), 0
        while position + 16 <= len(data):
            length, answer, _, answers, _ = struct.unpack_from("=IHHII", data, position)
            payload = data[position + 16 : position + length]
            position += (length + 3) & ~3
            if answers != sequence:
                continue
            if answer == _NLMSG_ERROR and (number := -struct.unpack_from("=i", payload)[0]):
                raise OSError(number, os.strerror(number))
            if answer in (_NLMSG_DONE, _NLMSG_ERROR):
                return
            yield payload


def watch_addresses() -> asyncio.Event:
    """Returns an event that is set whenever this host's addresses may have changed, for the life of the event loop. It
    is never set if the system has no such notifications."""
    return _watch(_GROUP_IPV4_ADDRESSES | _GROUP_IPV6_ADDRESSES)


def watch_routes() -> asyncio.Event:
    """Returns an event as `watch_addresses` does, for IPv4 addresses and routes."""
    return _watch(_GROUP_IPV4_ADDRESSES | _GROUP_IPV4_ROUTES)


def _watch(groups: int) -> asyncio.Event:
    """Returns an event that is set whenever the kernel reports a change in these netlink groups."""
    changed = asyncio.Event()
    loop = asyncio.get_running_loop()
    try:
        events = host_network.call(lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE))
        events.setblocking(False)
        events.bind((0, groups))
    except OSError, AttributeError:
        return changed

    def read() -> None:
        """Discards one pending kernel notification, and sets the `changed` event."""
        with contextlib.suppress(OSError):  # a buffer overflow also signals a change
            events.recv(_BUFFER)
        changed.set()

    loop.add_reader(events, read)
    return changed


def _address(index: int, interface: Interface) -> bytes:
    """Returns the body of a netlink address message for the link."""
    local = interface.ip.packed
    # The address is known to be unique, and duplicate address detection would take a second.
    flags = _IFA_F_NODAD if interface.version == 6 else 0
    body = struct.pack("=BBBBi", _FAMILIES[interface.version], interface.network.prefixlen, flags, 0, index)
    return body + attribute(_IFA_LOCAL, local) + attribute(_IFA_ADDRESS, local)


def _link(index: int = 0, *, up: bool = False) -> bytes:
    """Packs a struct ifinfomsg. Without `up`, the link's flags are not changed."""
    flags = _IFF_UP if up else 0
    return struct.pack("=BxHiII", 0, 0, index, flags, flags)


def _route_header(version: int, prefix: int, scope: int) -> bytes:
    """Packs a struct rtmsg."""
    return struct.pack("=BBxxBBBB4x", _FAMILIES[version], prefix, _RT_TABLE_MAIN, _RTPROT_STATIC, scope, _RTN_UNICAST)


def _route(index: int, network: Network, metric: int = 0, *, scope: int = _RT_SCOPE_LINK) -> bytes:
    """Returns the body of a netlink route message for the network on the link."""
    body = _route_header(network.version, network.prefixlen, scope)
    body += attribute(_RTA_DST, network.network_address.packed)
    return body + _number(_RTA_PRIORITY, metric) + _number(_RTA_OIF, index)


def _number(kind: int, value: int) -> bytes:
    """Returns a netlink attribute that holds a 32-bit number."""
    return attribute(kind, struct.pack("=I", value))


def _name(name: str) -> bytes:
    """Returns the link name as NUL-terminated bytes, or raises `OSError` if its length is invalid."""
    encoded = name.encode()
    if not 0 < len(encoded) <= _NAME_BYTES_MAX:
        raise OSError(errno.EINVAL, f"a link name must have 1 to {_NAME_BYTES_MAX} characters", name)
    return encoded + b"\0"


def attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + b"\0" * (-len(value) % 4)


def attributes(data: bytes) -> dict[int, bytes]:
    """Parses netlink attributes into their values by type; of a repeated type, the last one wins."""
    found, position = {}, 0
    while position + 4 <= len(data):
        length, kind = struct.unpack_from("=HH", data, position)
        if length < 4:
            break
        found[kind & _TYPE_MASK] = data[position + 4 : position + length]
        position += (length + 3) & ~3
    return found


def _parse_link(payload: bytes) -> Link:
    _, _, index, flags, _ = struct.unpack_from("=BxHiII", payload)
    fields = attributes(payload[16:])
    kind = text(attributes(fields.get(_IFLA_LINKINFO, b"")).get(_INFO_KIND, b""))
    (master,) = struct.unpack("=I", fields.get(_IFLA_MASTER, bytes(4)))
    (group,) = struct.unpack("=I", fields.get(_IFLA_GROUP, bytes(4)))
    return Link(index, text(fields.get(_IFLA_IFNAME, b"")), kind, master, bool(flags & _IFF_UP), group)


def text(value: bytes) -> str:
    return value.rstrip(b"\0").decode(errors="replace")
