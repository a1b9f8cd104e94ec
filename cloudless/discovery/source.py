"""Finds this machine's address on its LAN without listing interfaces or reading /proc/net, which Android denies."""

from __future__ import annotations

import socket


def multicast_source() -> str:
    """Returns the address from which mDNS queries leave, or "" without a route. Nothing is sent."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect(("224.0.0.251", 5353))
            return str(probe.getsockname()[0])
    except OSError:
        return ""
