"""Finds what Android lets an app know of its phone: the time zone, the screen's state, and the link in use.

Android's SELinux policy denies /proc/net, /sys/class/net and netlink's list of links. It allows the properties that are
read here (private/domain.te), and SIOCGIFCONF (`unpriv_sock_ioctls`). Termux:API does not tell which network is in use.
"""

import array
import fcntl
import shutil
import socket
import struct
import zoneinfo
from typing import Final

from cloudless.agent.device.system import System
from cloudless.host.commands import run_command

_GETPROP: Final = "/system/bin/getprop"
_TIMEOUT_S: Final = 2.0
_SCREEN_IS_ON: Final = {"1": False, "2": True, "3": False, "4": False, "5": True, "6": True}  # Display.STATE_*
_SIOCGIFCONF: Final = 0x8912
_IFREQ_BYTES: Final = 16 + struct.calcsize("LLHBBB0L")  # a name, and a union whose largest member is `struct ifmap`
_LINKS_MAX: Final = 128
_BY_DEFAULT_ROUTE: Final = ("192.0.2.1", 9)  # reserved for documentation


def _property(system: System, name: str) -> str:
    """Returns an Android system property, or "" if it is unset or unreadable. It drops Termux's libraries, which would
    break getprop."""
    program = str(system.path(_GETPROP)) if system.exists(_GETPROP) else shutil.which("getprop") or _GETPROP
    try:
        clean = ("env", "-u", "LD_LIBRARY_PATH", "-u", "LD_PRELOAD")
        return run_command(*clean, program, name, timeout_s=_TIMEOUT_S).strip()
    except OSError:
        return ""


def time_zone(system: System) -> zoneinfo.ZoneInfo | None:
    """Returns the zone of Android's settings, which the C library of Termux does not know. Blocks."""
    try:
        return zoneinfo.ZoneInfo(_property(system, "persist.sys.timezone"))
    except KeyError, ValueError, OSError:
        return None


def is_screen_on(system: System) -> bool | None:
    """Returns whether the screen is on, or None if Android does not say. An always-on display counts as off. Blocks."""
    return _SCREEN_IS_ON.get(_property(system, "debug.tracing.screen_state"))


def uplink() -> str:
    """Returns the link by which this app's traffic leaves, or "" if that is unknown. Nothing is sent.

    Android keeps mobile data up beside Wi-Fi, so only the source address that the kernel picks tells them apart. On a
    network without IPv4, Android translates on a link named `v4-` and the name of the real one.
    """
    table = array.array("B", bytes(_IFREQ_BYTES * _LINKS_MAX))
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect(_BY_DEFAULT_ROUTE)
            source = socket.inet_aton(probe.getsockname()[0])
            answer = fcntl.ioctl(probe, _SIOCGIFCONF, struct.pack("iP", len(table), table.buffer_info()[0]))
    except OSError:
        return ""
    data = table.tobytes()[: struct.unpack("iP", answer)[0]]
    for at in range(0, len(data), _IFREQ_BYTES):
        if data[at + 20 : at + 24] == source:
            return data[at : at + 16].partition(b"\0")[0].decode(errors="replace").removeprefix("v4-")
    return ""
