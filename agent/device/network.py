"""Detects the device's addresses, its uplink, and whether the uplink is metered."""

import contextlib
import ipaddress
import shutil
import socket
import struct
import subprocess
from collections.abc import Sequence
from functools import partial

from cloudless.agent.device import android
from cloudless.agent.device.power import is_android
from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import access_link
from cloudless.agent.rootless import host as host_network

_CELLULAR = ("wwan", "rmnet", "ccmni", "ppp", "wwp", "seth_")
_LOCAL_ON_ANDROID = ("wlan", "eth")
_ZERO = "00000000"


def _ipv4_routes(system: System) -> list[list[str]]:
    """Returns the rows of /proc/net/route: link, destination, gateway, three counters, metric and mask."""
    rows = map(str.split, system.read("/proc/net/route").splitlines()[1:])
    return [fields for fields in rows if len(fields) > 7]


def _address(number: str) -> str:
    """Converts an IPv4 address from the kernel's hexadecimal number, in host byte order, to dotted form."""
    return socket.inet_ntoa(struct.pack("=I", int(number, 16)))


def default_interface(system: System) -> str:
    """Returns the interface of the default route with the least metric, IPv4 before IPv6; "" without one."""
    found = [(int(fields[6]), fields[0]) for fields in _ipv4_routes(system) if fields[1] == fields[7] == _ZERO]
    if not found:
        for fields in map(str.split, system.read("/proc/net/ipv6_route").splitlines()):
            if len(fields) > 9 and fields[0] == "0" * 32 and fields[1] == "00" and fields[9] != "lo":
                found.append((int(fields[5], 16), fields[9]))
    return min(found)[1] if found else ""


def addresses(system: System, *, bridge: str = "") -> tuple[str, ...]:
    """Returns the device's addresses that others may reach: IPv4 first, starting with the default router's network.

    It excludes loopback, link-local addresses, and the addresses of `bridge` and of a gateway's tunnel.
    """
    inside = (*_networks(system, bridge), *_networks(system, access_link(bridge)))
    found: list[ipaddress.IPv4Address | ipaddress.IPv6Address] = []
    leaf = ""
    for line in system.read("/proc/net/fib_trie").splitlines():
        if "|--" in line:
            leaf = line.split()[-1]
        elif "/32 host LOCAL" in line:  # an address is listed twice if two interfaces have it
            found.append(ipaddress.IPv4Address(leaf))
    for line in system.read("/proc/net/if_inet6").splitlines():
        number, _, _, _, _, link = line.split()
        if link != bridge:
            found.append(ipaddress.IPv6Address(int(number, 16)))
    usable = {
        address
        for address in found
        if not (address.is_loopback or address.is_link_local or address.is_unspecified)
        and not any(address in network for network in inside)
    }
    gateway = router(system)
    uplink = [net for _, net, direct in routes(system) if direct and gateway and ipaddress.ip_address(gateway) in net]
    return tuple(str(ip) for ip in sorted(usable, key=lambda a: (a.version, not any(a in n for n in uplink), int(a))))


def routes(system: System) -> list[tuple[str, ipaddress.IPv4Network, bool]]:
    """Returns the IPv4 routes of the main table: link, network, and whether it is directly connected."""
    return [
        (fields[0], ipaddress.IPv4Network((_address(fields[1]), _address(fields[7]))), fields[2] == _ZERO)
        for fields in _ipv4_routes(system)
    ]


def router(system: System) -> str:
    """Returns the gateway of the IPv4 default route with the lowest metric, or "" if there is none."""
    defaults = (fields for fields in _ipv4_routes(system) if fields[1] == fields[7] == _ZERO != fields[2])
    return min(((int(fields[6]), _address(fields[2])) for fields in defaults), default=(0, ""))[1]


def _networks(system: System, link: str) -> list[ipaddress.IPv4Network]:
    """Returns the networks directly connected to a link. The kernel's address table does not name links."""
    return [network for behind, network, directly in routes(system) if directly and behind == link]


def source_address(hosts: Sequence[str]) -> str:
    """Returns the source address that this device would use for the first of `hosts` (host:port) that is a routable IP
    address, or "" if there is none. Nothing is sent."""
    for host in hosts:
        name, _, port = host.rpartition(":")
        name = name.strip("[]")
        with contextlib.suppress(ValueError, OSError):
            family = socket.AF_INET6 if ipaddress.ip_address(name).version == 6 else socket.AF_INET
            with host_network.call(partial(socket.socket, family, socket.SOCK_DGRAM)) as probe:
                probe.connect((name, int(port)))
                return str(probe.getsockname()[0])
    return ""


def egress_bps(system: System) -> int:
    """Returns the default interface's link speed in bits per second, or 0 if it is unknown."""
    interface = default_interface(system)
    speed_mbps = system.number(f"/sys/class/net/{interface}/speed") if interface else None
    return speed_mbps * 1_000_000 if speed_mbps and speed_mbps > 0 else 0


def is_cellular(system: System, interface: str) -> bool:
    return interface.startswith(_CELLULAR) or "DEVTYPE=wwan" in system.read(f"/sys/class/net/{interface}/uevent")


def uplink(system: System) -> tuple[str, bool | None]:
    """Returns the link of the default route, and whether it is cellular. On a phone that is None, for unknown, unless
    the link's name tells: a VPN may run over either kind."""
    interface = default_interface(system)
    if interface or not is_android(system):
        return interface, is_cellular(system, interface)
    interface = android.uplink()
    if interface.startswith(_LOCAL_ON_ANDROID):
        return interface, False
    return interface, is_cellular(system, interface) or None


def networkmanager_program() -> str:
    """Returns the path of `nmcli`, or "" if it is not installed."""
    return shutil.which("nmcli") or ""


def is_metered_in_networkmanager(interface: str) -> bool:
    """Returns whether NetworkManager, if present, considers the link metered, as for a hotspot or the owner's
    setting."""
    program = networkmanager_program()
    if not program or not interface:
        return False
    try:
        done = subprocess.run(
            host_network.as_user([program, "-g", "GENERAL.METERED", "device", "show", interface]),
            capture_output=True,
            text=True,
            timeout=2,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return False
    return done.stdout.startswith("yes")
