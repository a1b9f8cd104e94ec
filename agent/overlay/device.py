"""Manages the TUN device: reads the packets that the kernel routes to it, and injects those received from peers.

The device exists only while it is open. The kernel removes it and its routes once the agent and its stand-in exit.
"""

import contextlib
import errno
import fcntl
import os
import struct
from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import IPv4Address, IPv4Network, ip_address, ip_network
from pathlib import Path
from typing import Final

from cloudless.agent.network.addresses import LINK_GROUP
from cloudless.agent.network.kernel.families import families
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.state.descriptors import Descriptors
from cloudless.core.overlay.embedded import Embedding
from cloudless.errors import FailedPrecondition

DEVICE: Final = "/dev/net/tun"
KEPT: Final = "tun"  # its name in `Descriptors`
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI, _IFF_VNET_HDR = 0x400454CA, 0x0001, 0x1000, 0x4000
_TUNSETOFFLOAD, _TUN_F_CSUM, _TUN_F_TSO4, _TUN_F_TSO6 = 0x400454D0, 0x01, 0x02, 0x04
_OFFLOAD_BYTES: Final = 10  # struct virtio_net_hdr
# Above every metric in use, so that agents on one machine use the kernel's direct route between their bridges.
_METRIC: Final = 1 << 20


def why_not() -> str:
    """Returns why this machine cannot have a TUN device; empty if it can."""
    try:
        os.close(os.open(DEVICE, os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return f"{DEVICE}: {error.strerror}"
    return ""


class Tun:
    """Opens a TUN device. With `offload`, the kernel delivers unsegmented TCP packets with partial checksums, as
    `FastPath` expects. Raises FailedPrecondition(reason="TunUnavailable")."""

    def __init__(self, name: str, *, mtu: int, offload: bool = False, descriptors: Descriptors | None = None) -> None:
        """Creates the TUN device or reuses its kept descriptor, sets its MTU, and brings it up."""
        self.name = name
        self._head = bytes(_OFFLOAD_BYTES) if offload else b""
        self._mtu = mtu
        create = partial(_create, name, offload=offload)
        try:
            self._file = create() if descriptors is None else descriptors.open(KEPT, f"{name} {offload}", create)
        except OSError as error:
            raise _unavailable(error) from None
        try:
            with Netlink() as kernel:
                link = kernel.link(name)
                if link is None:
                    raise OSError(errno.ENODEV, "it is gone")
                self._index = link.index
                kernel.set_mtu(link.index, mtu)
                kernel.set_group(link.index, LINK_GROUP)
                kernel.set_up(link.index)
            # Node ports on 127.0.0.1 forward to other nodes too. The mesh delivers only packets for this node's
            # subnets.
            with contextlib.suppress(OSError):
                Path(f"/proc/sys/net/ipv4/conf/{name}/route_localnet").write_text("1")
        except OSError as error:
            os.close(self._file)
            raise _unavailable(error) from None

    def fileno(self) -> int:
        return self._file

    def close(self) -> None:
        os.close(self._file)

    def route(
        self, networks: Iterable[IPv4Network], *, source: IPv4Address | None, ipv6: Embedding | None = None
    ) -> None:
        """Routes exactly these networks to this device. `source`: the host's preferred source address, if the host has
        that address. `ipv6` is None if the node has no IPv6. Raises OSError."""
        networks = tuple(networks)
        metric = _METRIC + self._index  # unique, as equal routes would replace each other
        with Netlink() as kernel:
            for version, family in zip((4, 6), families(ipv6), strict=False):
                own = None if source is None else ip_address(family.address(source))
                wanted = {ip_network(family.address(network)) for network in networks}
                for network in wanted:
                    try:
                        kernel.add_route(self._index, network, metric=metric, source=own)
                    except OSError as error:
                        if error.errno != errno.EINVAL or own is None:
                            raise
                        kernel.add_route(self._index, network, metric=metric)  # there is no bridge (yet)
                for network in set(kernel.routes(self._index, version=version)) - wanted:
                    if version == 4 or not network.is_link_local:
                        kernel.delete_route(self._index, network, metric=metric)

    def leads_to(self, networks: Iterable[IPv4Network]) -> bool:
        """Returns whether the routes to these networks are still there. Raises OSError."""
        with Netlink() as kernel:
            return set(networks) <= set(kernel.routes(self._index))

    def read(self, most: int) -> Iterator[bytes]:
        """Yields up to `most` pending packets. Raises OSError(EBADFD) if the device was deleted."""
        for _ in range(most):
            try:
                yield os.read(self._file, self._mtu)
            except BlockingIOError, InterruptedError:
                return

    def write(self, packet: bytes) -> None:
        """Injects a packet into the kernel. It is dropped if the write fails."""
        with contextlib.suppress(OSError):
            os.write(self._file, self._head + packet)


def _create(name: str, *, offload: bool) -> int:
    """Opens a non-blocking TUN device of this name, with offload if asked, and returns its descriptor."""
    file = os.open(DEVICE, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        kind = _IFF_TUN | _IFF_NO_PI | (_IFF_VNET_HDR if offload else 0)
        fcntl.ioctl(file, _TUNSETIFF, struct.pack("16sH22x", name.encode(), kind))
    except OSError:
        os.close(file)
        raise
    if offload:
        with contextlib.suppress(OSError):  # without offload, all packets arrive complete
            fcntl.ioctl(file, _TUNSETOFFLOAD, _TUN_F_CSUM | _TUN_F_TSO4 | _TUN_F_TSO6)
    return file


def _unavailable(error: OSError) -> FailedPrecondition:
    return FailedPrecondition(
        f"cannot create a TUN device: {error.strerror}",
        reason="TunUnavailable",
        remedy="load the tun kernel module, and give the agent CAP_NET_ADMIN",
    )
