"""Encodes NAT-PMP (RFC 6886) port mapping requests and parses the router's responses. Pure, and fuzzed."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

PORT: Final = 5351
_ADDRESS, _UDP, _ANSWER = 0, 1, 128
ASKS_ADDRESS: Final = bytes((0, _ADDRESS))


@dataclass(frozen=True, slots=True)
class PortMapping:
    """Describes a port mapping: the external `port` forwards to this device for `lifetime_s`."""

    port: int
    lifetime_s: int


def asks_port(port: int, *, lifetime_s: int) -> bytes:
    """Encodes a mapping request that prefers the same external port. A lifetime of 0 deletes the mapping."""
    return struct.pack("!BBHHHI", 0, _UDP, 0, port, port if lifetime_s else 0, lifetime_s)


def read_address(message: bytes) -> str:
    """Parses the router's external address. Raises ValueError for a malformed response or a refusal."""
    return str(IPv4Address(_read(message, _ADDRESS, 12)[8:]))


def read_port(message: bytes, port: int) -> PortMapping:
    """Parses the mapping of this local port. Raises ValueError for a malformed response or a refusal."""
    here, outside, lifetime_s = struct.unpack_from("!HHI", _read(message, _UDP, 16), 8)
    if here != port or not outside or not lifetime_s:
        raise ValueError("the router did not map the requested port")
    return PortMapping(outside, lifetime_s)


def _read(message: bytes, asked: int, length: int) -> bytes:
    """Returns the message if it is a successful response to the opcode `asked`. Raises ValueError otherwise."""
    if len(message) != length or message[:2] != bytes((0, asked | _ANSWER)):
        raise ValueError("not a NAT-PMP response")
    if refusal := int.from_bytes(message[2:4], "big"):
        raise ValueError(f"the router refused the request ({refusal})")
    return message
