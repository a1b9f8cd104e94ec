"""Gives a test process, and every fabric that it starts, a network and a mount namespace of its own.

A process runs one fabric at a time, so fabrics share no ports, subnets, firewall rules or mounts with each other or
with the host, and reach nothing outside. The namespaces last as long as the process, because a thread cannot be moved
from outside and gRPC opens its sockets in its own threads. `reset_network` cleans up between fabrics.
"""

from __future__ import annotations

import ctypes
import ipaddress
import os
import re
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from cloudless.dev import mounts

_CLONE_NEWNS: Final = 0x20000
_CLONE_NEWNET: Final = 0x40000000
# Programs take their own address from the default route. Its link has no other end.
_UPLINK: Final = (
    "link set lo up",
    "link add eth0 type bridge",
    "address add 192.0.2.2/24 brd + dev eth0",
    "link set eth0 up",
    "route add default via 192.0.2.1",
)
_UPLINK_IPV6: Final = ("address add fd00::2/64 dev eth0 nodad", "route add default via fd00::1")

_own_links: set[str] = set()  # empty while this process is in the host's namespaces


def isolate() -> bool:
    """Moves the calling thread, and so all later threads and children. False: that is not permitted here."""
    libc = ctypes.CDLL(None, use_errno=True)
    if os.geteuid() != 0 or not shutil.which("ip") or libc.unshare(_CLONE_NEWNS):
        return False
    # This fails in a chroot whose root is no mount point. Mounts could then propagate to the host.
    if subprocess.run(["mount", "--make-rprivate", "/"], capture_output=True, check=False).returncode:
        return False
    if libc.unshare(_CLONE_NEWNET):
        return False
    _remount_sysfs()
    Path("/run/netns").mkdir(exist_ok=True)
    _run("mount", "-t", "tmpfs", "-o", "mode=755", "netns", "/run/netns")
    # Without these routes, each lookup of a public name would wait for the resolver's timeout.
    refusals = [f"route add unreachable {address}" for address in _remote_name_servers()]
    _run("ip", "-batch", "-", stdin="\n".join((*_UPLINK, *refusals)))
    disabled = Path("/proc/sys/net/ipv6/conf/eth0/disable_ipv6")
    if disabled.exists() and not int(disabled.read_text()):
        _run("ip", "-6", "-batch", "-", stdin="\n".join(_UPLINK_IPV6))
    _own_links.update(_links())
    return True


def is_isolated() -> bool:
    return bool(_own_links)


def reset_network() -> None:
    """Removes the links and firewall rules that a failed test left. Does nothing on the host's network."""
    if not is_isolated():
        return
    for name in _links() - _own_links:
        subprocess.run(["ip", "link", "delete", name], capture_output=True, check=False)  # a veth goes with its peer
    if shutil.which("nft"):
        _run("nft", "flush", "ruleset")


def _remount_sysfs() -> None:
    """/sys/class/net shows the network of the process that mounted it. The mounts below /sys, such as cgroups, stay."""
    below = set(mounts.mounted_below(Path("/sys"))) - {Path("/sys")}
    staging = Path(tempfile.mkdtemp(prefix="cloudless-sysfs-"))  # never deleted recursively: it holds the cgroups
    _run("mount", "-t", "sysfs", "sysfs", str(staging))
    for point in below:
        if below.isdisjoint(point.parents):
            _run("mount", "--no-mtab", "--move", str(point), str(staging / point.relative_to("/sys")))
    _run("umount", "--no-mtab", "--lazy", "/sys")
    _run("mount", "--no-mtab", "--move", str(staging), "/sys")
    staging.rmdir()


def _remote_name_servers() -> set[str]:
    file = Path("/etc/resolv.conf")
    listed = re.findall(r"^nameserver\s+(\d+(?:\.\d+){3})", file.read_text() if file.exists() else "", re.MULTILINE)
    return {address for address in listed if not ipaddress.ip_address(address).is_loopback}


def _links() -> set[str]:
    return {name for _, name in socket.if_nameindex()}


def _run(*command: str, stdin: str = "") -> None:
    subprocess.run(command, input=stdin, text=True, check=True)
