"""Detects the device's addresses, its uplink, and whether the uplink is metered."""

from __future__ import annotations

import contextlib
import ipaddress
import shutil
import socket
import struct
import subprocess
from collections.abc import Sequence

from cloudless.agent.device.system import System

_CELLULAR = ("wwan", "rmnet", "ccmni", "ppp", "wwp")


def default_interface(system: System) -> str:
    """The interface of the default route with the least metric, IPv4 before IPv6; "" without one."""
    best: tuple[int, str] | None = None
    for line in system.read("/proc/net/route").splitlines()[1:]:
        fields = line.split()
        if len(fields) > 7 and fields[1] == "00000000" and fields[7] == "00000000":
            best = min(best or (1 << 32, ""), (int(fields[6]), fields[0]))
    if best is None:
        for line in system.read("/proc/net/ipv6_route").splitlines():
            fields = line.split()
            if len(fields) > 9 and fields[0] == "0" * 32 and fields[1] == "00" and fields[9] != "lo":
                best = min(best or (1 << 33, ""), (int(fields[5], 16), fields[9]))
    return best[1] if best else ""


def addresses(system: System, *, bridge: str = "") -> tuple[str, ...]:
    """The device's addresses that others may reach. Excludes loopback, link-local addresses, and those of `bridge`,
    which only replicas use. IPv4 comes first, starting with the addresses on the default router's network."""
    inside = _networks(system, bridge)
    found: list[ipaddress.IPv4Address | ipaddress.IPv6Address] = []
    leaf = ""
    for line in system.read("/proc/net/fib_trie").splitlines():
        if "|--" in line:
            leaf = line.split()[-1]
        elif "/32 host LOCAL" in line:  # more than once where two interfaces have the address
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
    return tuple(str(a) for a in sorted(usable, key=lambda a: (a.version, not any(a in n for n in uplink), int(a))))


def routes(system: System) -> list[tuple[str, ipaddress.IPv4Network, bool]]:
    """The IPv4 routes of the main table: link, network, and whether it is directly connected."""
    found = []
    for line in system.read("/proc/net/route").splitlines()[1:]:
        fields = line.split()
        if len(fields) > 7:
            # The kernel prints an address as a number in host byte order.
            start, mask = (socket.inet_ntoa(struct.pack("=I", int(fields[at], 16))) for at in (1, 7))
            found.append((fields[0], ipaddress.IPv4Network((start, mask)), fields[2] == "00000000"))
    return found


def router(system: System) -> str:
    """The gateway of the IPv4 default route with the lowest metric; empty if there is none."""
    best = (1 << 32, "")
    for line in system.read("/proc/net/route").splitlines()[1:]:
        fields = line.split()
        if len(fields) > 7 and fields[1] == fields[7] == "00000000" and fields[2] != "00000000":
            best = min(best, (int(fields[6]), socket.inet_ntoa(struct.pack("=I", int(fields[2], 16)))))
    return best[1]


def _networks(system: System, link: str) -> list[ipaddress.IPv4Network]:
    """The networks directly connected to a link. The kernel's address table does not name links."""
    return [network for behind, network, directly in routes(system) if directly and behind == link]


def source_address(hosts: Sequence[str]) -> str:
    """The source address that this device would use for the first of `hosts` (host:port) that is a routable IP address;
    empty if there is none. Nothing is sent."""
    for host in hosts:
        name, _, port = host.rpartition(":")
        name = name.strip("[]")
        with contextlib.suppress(ValueError, OSError):
            family = socket.AF_INET6 if ipaddress.ip_address(name).version == 6 else socket.AF_INET
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((name, int(port)))
                return str(probe.getsockname()[0])
    return ""


def egress_bps(system: System) -> int:
    interface = default_interface(system)
    speed_mbps = system.number(f"/sys/class/net/{interface}/speed") if interface else None
    return speed_mbps * 1_000_000 if speed_mbps and speed_mbps > 0 else 0


def is_cellular(system: System, interface: str) -> bool:
    return interface.startswith(_CELLULAR) or "DEVTYPE=wwan" in system.read(f"/sys/class/net/{interface}/uevent")


def networkmanager_program() -> str:
    return shutil.which("nmcli") or ""


def networkmanager_says_metered(interface: str) -> bool:
    """Whether NetworkManager considers the link metered, which covers phone hotspots and the owner's setting. False
    without NetworkManager."""
    program = networkmanager_program()
    if not program or not interface:
        return False
    try:
        done = subprocess.run(
            [program, "-g", "GENERAL.METERED", "device", "show", interface],
            capture_output=True,
            text=True,
            timeout=2,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return False
    return done.stdout.startswith("yes")
