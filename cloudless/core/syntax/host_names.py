"""Validates and parses the host names and IP addresses in manifests."""

from __future__ import annotations

import re
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final

HOST_NAME_LENGTH_MAX: Final = 253
HOST_NAME_REMEDY: Final = "use letters, digits, - and _, in parts of at most 63 characters that are joined by dots"

_HOST_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,63}(?:\.[A-Za-z0-9_-]{1,63})*")
_ADDRESS_LENGTH_MAX: Final = 45


def is_host_name(text: str, length_max: int = HOST_NAME_LENGTH_MAX) -> bool:
    """Returns whether Docker accepts this host name. Unlike RFC 1123, it allows upper case and `_`."""
    return len(text) <= length_max and _HOST_NAME.fullmatch(text) is not None


def parse_address(text: str) -> IPv4Address | IPv6Address | None:
    """Parses an IP address; returns None for anything else. A zone (`%eth0`) may hold any text, so it is refused."""
    try:
        return ip_address(text) if len(text) <= _ADDRESS_LENGTH_MAX and "%" not in text else None
    except ValueError:
        return None


def parse_network(text: str) -> IPv4Network | IPv6Network | None:
    """Parses a CIDR, whose host bits are ignored, or a single address. Returns None for anything else."""
    try:
        return ip_network(text, strict=False) if len(text) <= _ADDRESS_LENGTH_MAX + 4 and "%" not in text else None
    except ValueError:
        return None
