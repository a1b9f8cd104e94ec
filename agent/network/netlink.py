"""A minimal rtnetlink client (RFC 3549) for bridges, veth pairs, addresses and routes.

A socket stays in the network namespace of the thread that opened it, wherever it is used later. The general-purpose
library is not used because it takes 90 ms and 23 MiB to import, for the dozen messages needed here. A replica starts
within tens of milliseconds, and an idle agent must stay small.
"""

from __future__ import annotations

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
from typing import Final, Self, TypeAlias

Address: TypeAlias = IPv4Address | IPv6Address
Interface: TypeAlias = IPv4Interface | IPv6Interface
Network: TypeAlias = IPv4Network | IPv6Network

_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_RTM_NEWLINK, _RTM_DELLINK, _RTM_GETLINK = 16, 17, 18
_RTM_SETLINK, _RTM_NEWADDR, _RTM_DELADDR, _RTM_GETADDR = 19, 20, 21, 22
_RTM_NEWROUTE, _RTM_DELROUTE, _RTM_GETROUTE, _RTM_NEWNEIGH = 24, 25, 26, 28
_AF_BRIDGE = 7  # `socket.AF_BRIDGE` is missing on some systems
_FAMILIES: Final = {4: socket.AF_INET, 6: socket.AF_INET6}
_F_REQUEST, _F_ACK, _F_REPLACE, _F_EXCL, _F_CREATE, _F_DUMP = 0x1, 0x4, 0x100, 0x200, 0x400, 0x300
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
_GROUP_IPV4_ADDRESSES, _GROUP_IPV6_ADDRESSES = 0x10, 0x100
_RT_TABLE_MAIN, _RTPROT_STATIC, _RT_SCOPE_UNIVERSE, _RT_SCOPE_LINK, _RTN_UNICAST = 254, 4, 0, 253, 1
_NAME_BYTES_MAX = 15
_BUFFER = 1 << 16


@dataclass(frozen=True, slots=True)
class Link:
    index: int
    name: str
    kind: str  # bridge, veth, ...; empty: a device
    master: int  # index of the bridge it belongs to; 0: none
    up: bool


class Netlink:
    """A connection to the kernel's routing tables, for one thread at a time. Errors are OSError with the kernel's
    errno."""

    def __init__(self) -> None:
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
        """Every link of the namespace."""
        found = []
        for kind, payload in self._request(_RTM_GETLINK, _F_DUMP, struct.pack("=BxHiII", 0, 0, 0, 0, 0)):
            if kind == _RTM_NEWLINK:
                found.append(_parse_link(payload))
        return found

    def link(self, name: str) -> Link | None:
        """The link of this name; None: there is none."""
        header = struct.pack("=BxHiII", 0, 0, 0, 0, 0)
        try:
            for kind, payload in self._request(_RTM_GETLINK, _F_ACK, header + _attribute(_IFLA_IFNAME, _name(name))):
                if kind == _RTM_NEWLINK:
                    return _parse_link(payload)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
        return None

    def add_bridge(self, name: str, *, address: bytes = b"") -> None:
        """A bridge, up. `address`: its hardware address, 6 bytes."""
        info = _attribute(_IFLA_LINKINFO, _attribute(_INFO_KIND, b"bridge\0"))
        if address:
            info += _attribute(_IFLA_ADDRESS, address)
        header = struct.pack("=BxHiII", 0, 0, 0, _IFF_UP, _IFF_UP)
        self._change(_RTM_NEWLINK, _F_CREATE | _F_EXCL, header + _attribute(_IFLA_IFNAME, _name(name)) + info)

    def add_veth(
        self, name: str, *, master: int, peer: str, peer_namespace: int, peer_address: bytes, mtu: int
    ) -> None:
        """A veth pair: `name` here, up and on the bridge with index `master`; `peer` in the namespace of the file
        descriptor `peer_namespace`, with the hardware address `peer_address` (6 bytes)."""
        other = struct.pack("=BxHiII", 0, 0, 0, 0, 0) + _attribute(_IFLA_IFNAME, _name(peer))
        other += _attribute(_IFLA_MTU, struct.pack("=I", mtu)) + _attribute(_IFLA_ADDRESS, peer_address)
        other += _attribute(_IFLA_NET_NS_FD, struct.pack("=I", peer_namespace))
        info = _attribute(_INFO_KIND, b"veth\0") + _attribute(_INFO_DATA, _attribute(_VETH_PEER, other))
        body = struct.pack("=BxHiII", 0, 0, 0, _IFF_UP, _IFF_UP) + _attribute(_IFLA_IFNAME, _name(name))
        body += _attribute(_IFLA_MTU, struct.pack("=I", mtu)) + _attribute(_IFLA_MASTER, struct.pack("=I", master))
        self._change(_RTM_NEWLINK, _F_CREATE | _F_EXCL, body + _attribute(_IFLA_LINKINFO, info))

    def delete_link(self, index: int) -> None:
        self._change(_RTM_DELLINK, 0, struct.pack("=BxHiII", 0, 0, index, 0, 0))

    def set_up(self, index: int) -> None:
        self._change(_RTM_NEWLINK, 0, struct.pack("=BxHiII", 0, 0, index, _IFF_UP, _IFF_UP))

    def set_master(self, index: int, *, master: int) -> None:
        """Puts a link on the bridge with index `master`. Idempotent."""
        header = struct.pack("=BxHiII", 0, 0, index, 0, 0)
        self._change(_RTM_NEWLINK, 0, header + _attribute(_IFLA_MASTER, struct.pack("=I", master)))

    def set_hairpin(self, index: int) -> None:
        """Enables hairpin mode: the bridge may send a frame back out of this link. Idempotent."""
        header = struct.pack("=BxHiII", _AF_BRIDGE, 0, index, 0, 0)
        mode = _attribute(_BRPORT_MODE, b"\1")
        self._change(_RTM_SETLINK, 0, header + _attribute(_IFLA_PROTINFO | _F_NESTED, mode))

    def set_mtu(self, index: int, mtu: int) -> None:
        header = struct.pack("=BxHiII", 0, 0, index, 0, 0)
        self._change(_RTM_NEWLINK, 0, header + _attribute(_IFLA_MTU, struct.pack("=I", mtu)))

    def set_group(self, index: int, group: int) -> None:
        """Sets the link's group, which packet filters can match. Idempotent."""
        header = struct.pack("=BxHiII", 0, 0, index, 0, 0)
        self._change(_RTM_NEWLINK, 0, header + _attribute(_IFLA_GROUP, struct.pack("=I", group)))

    def addresses(self, index: int, *, version: int = 4) -> list[Interface]:
        """The addresses of a link for one IP version."""
        found = []
        header = struct.pack("=BBBBi", _FAMILIES[version], 0, 0, 0, 0)
        for kind, payload in self._request(_RTM_GETADDR, _F_DUMP, header):
            _, prefix, _, _, link = struct.unpack_from("=BBBBi", payload)
            if kind == _RTM_NEWADDR and link == index:
                told = dict(_attributes(payload[8:]))
                if (local := told.get(_IFA_LOCAL) or told.get(_IFA_ADDRESS)) is not None:
                    found.append(ip_interface((local, prefix)))
        return found

    def add_address(self, index: int, interface: Interface) -> None:
        """Idempotent."""
        body = _address(index, interface)
        if interface.version == 4 and interface.network.prefixlen < 31:
            body += _attribute(_IFA_BROADCAST, interface.network.broadcast_address.packed)
        self._change(_RTM_NEWADDR, _F_CREATE | _F_REPLACE, body)

    def add_link_route(self, index: int, network: Network) -> None:
        """Routes a network to a link. Raises FileExistsError if a route to that network exists."""
        body = _route(network, 0) + _attribute(_RTA_OIF, struct.pack("=i", index))
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_EXCL, body)

    def delete_address(self, index: int, interface: Interface) -> None:
        self._change(_RTM_DELADDR, 0, _address(index, interface))

    def routes(self, index: int, *, version: int = 4) -> list[Network]:
        """The destinations of a link's routes in the main table, for one IP version."""
        found = []
        header = struct.pack("=BBBBBBBBI", _FAMILIES[version], 0, 0, 0, 0, 0, 0, 0, 0)
        for kind, payload in self._request(_RTM_GETROUTE, _F_DUMP, header):
            if kind != _RTM_NEWROUTE:
                continue
            _, prefix, _, _, table = struct.unpack_from("=BBBBB", payload)
            attributes = dict(_attributes(payload[12:]))
            if table == _RT_TABLE_MAIN and attributes.get(_RTA_OIF) == struct.pack("=i", index):
                found.append(ip_network((attributes.get(_RTA_DST, bytes(4 if version == 4 else 16)), prefix)))
        return found

    def add_route(self, index: int, network: Network, *, metric: int = 0, source: Address | None = None) -> None:
        """Routes `network` to this link with this metric. `source`: the preferred source address. Idempotent."""
        body = _route(network, metric) + _attribute(_RTA_OIF, struct.pack("=i", index))
        if source is not None:
            body += _attribute(_RTA_PREFSRC, source.packed)
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def add_narrow_route(self, index: int, network: Network, *, gateway: Address, mtu: int) -> None:
        """Routes `network` through the gateway, with a route MTU of `mtu` bytes. Idempotent."""
        body = _route(network, 0, scope=_RT_SCOPE_UNIVERSE) + _attribute(_RTA_OIF, struct.pack("=i", index))
        body += _attribute(_RTA_GATEWAY, gateway.packed)
        body += _attribute(_RTA_METRICS, _attribute(_RTAX_MTU, struct.pack("=I", mtu)))
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def delete_route(self, index: int, network: Network, *, metric: int) -> None:
        self._change(_RTM_DELROUTE, 0, _route(network, metric) + _attribute(_RTA_OIF, struct.pack("=i", index)))

    def add_default_route(self, index: int, gateway: Address) -> None:
        """Idempotent."""
        body = struct.pack(
            "=BBBBBBBBI",
            _FAMILIES[gateway.version],
            0,
            0,
            0,
            _RT_TABLE_MAIN,
            _RTPROT_STATIC,
            _RT_SCOPE_UNIVERSE,
            _RTN_UNICAST,
            0,
        )
        body += _attribute(_RTA_GATEWAY, gateway.packed) + _attribute(_RTA_OIF, struct.pack("=i", index))
        self._change(_RTM_NEWROUTE, _F_CREATE | _F_REPLACE, body)

    def add_neighbour(self, index: int, address: Address, hardware: bytes) -> None:
        """Adds a permanent neighbour entry. Idempotent."""
        header = struct.pack("=BxxxiHBB", _FAMILIES[address.version], index, _NUD_PERMANENT, 0, 0)
        body = header + _attribute(_NDA_DST, address.packed) + _attribute(_NDA_LLADDR, hardware)
        self._change(_RTM_NEWNEIGH, _F_CREATE | _F_REPLACE, body)

    def _change(self, kind: int, flags: int, body: bytes) -> None:
        for _ in self._request(kind, flags | _F_ACK, body):
            pass

    def _request(self, kind: int, flags: int, body: bytes) -> Iterator[tuple[int, bytes]]:
        self._sequence += 1
        header = struct.pack("=IHHII", 16 + len(body), kind, flags | _F_REQUEST, self._sequence, 0)
        self._socket.send(header + body)
        while True:
            data = self._socket.recv(_BUFFER)
            position = 0
            while position + 16 <= len(data):
                length, answer, _, sequence, _ = struct.unpack_from("=IHHII", data, position)
                payload = data[position + 16 : position + length]
                position += (length + 3) & ~3
                if sequence != self._sequence:
                    continue
                if answer == _NLMSG_DONE:
                    return
                if answer == _NLMSG_ERROR:
                    number = -struct.unpack_from("=i", payload)[0]
                    if number:
                        raise OSError(number, os.strerror(number))
                    return
                yield answer, payload


def watch_addresses() -> asyncio.Event:
    """An event that is set whenever this host's addresses may have changed, for the life of the event loop. It is never
    set if the system has no such notifications."""
    changed = asyncio.Event()
    loop = asyncio.get_running_loop()
    try:
        told = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
        told.setblocking(False)
        told.bind((0, _GROUP_IPV4_ADDRESSES | _GROUP_IPV6_ADDRESSES))
    except (OSError, AttributeError):
        return changed

    def read() -> None:
        with contextlib.suppress(OSError):  # a buffer overflow also signals a change
            told.recv(_BUFFER)
        changed.set()

    loop.add_reader(told, read)
    return changed


def _address(index: int, interface: Interface) -> bytes:
    local = interface.ip.packed
    # The address is known to be unique, and duplicate address detection would take a second.
    flags = _IFA_F_NODAD if interface.version == 6 else 0
    body = struct.pack("=BBBBi", _FAMILIES[interface.version], interface.network.prefixlen, flags, 0, index)
    return body + _attribute(_IFA_LOCAL, local) + _attribute(_IFA_ADDRESS, local)


def _route(network: Network, metric: int, *, scope: int = _RT_SCOPE_LINK) -> bytes:
    header = struct.pack(
        "=BBBBBBBBI",
        _FAMILIES[network.version],
        network.prefixlen,
        0,
        0,
        _RT_TABLE_MAIN,
        _RTPROT_STATIC,
        scope,
        _RTN_UNICAST,
        0,
    )
    to = _attribute(_RTA_DST, network.network_address.packed)
    return header + to + _attribute(_RTA_PRIORITY, struct.pack("=I", metric))


def _name(name: str) -> bytes:
    encoded = name.encode()
    if not 0 < len(encoded) <= _NAME_BYTES_MAX:
        raise OSError(errno.EINVAL, f"a link name must have 1 to {_NAME_BYTES_MAX} characters", name)
    return encoded + b"\0"


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + b"\0" * (-len(value) % 4)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    position = 0
    while position + 4 <= len(data):
        length, kind = struct.unpack_from("=HH", data, position)
        if length < 4:
            return
        yield kind & 0x3FFF, data[position + 4 : position + length]
        position += (length + 3) & ~3


def _parse_link(payload: bytes) -> Link:
    _, _, index, flags, _ = struct.unpack_from("=BxHiII", payload)
    name, kind, master = "", "", 0
    for attribute, value in _attributes(payload[16:]):
        if attribute == _IFLA_IFNAME:
            name = value.rstrip(b"\0").decode(errors="replace")
        elif attribute == _IFLA_MASTER:
            master = struct.unpack("=I", value)[0]
        elif attribute == _IFLA_LINKINFO:
            for info, inner in _attributes(value):
                if info == _INFO_KIND:
                    kind = inner.rstrip(b"\0").decode(errors="replace")
    return Link(index, name, kind, master, bool(flags & _IFF_UP))
