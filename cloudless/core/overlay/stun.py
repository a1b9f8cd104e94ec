"""Encodes and parses the STUN (RFC 8489) Binding requests and responses of nodes and coordinators. Pure, and fuzzed.

Custom attributes in the comprehension-optional range let a node prove its identity while it asks for its address, which
admits it to the relay (`relay`).
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from cloudless.core.overlay.paths import Endpoint

REQUEST, SUCCESS = 0x0001, 0x0101
TRANSACTION_BYTES: Final = 12

USERNAME, XOR_MAPPED_ADDRESS = 0x0006, 0x0020
COOKIE, PROOF_KEY, PROOF, LIFETIME = 0xCC01, 0xCC02, 0xCC03, 0xCC04
_REQUIRED_MAX: Final = 0x7FFF  # the highest comprehension-required attribute type

_MAGIC: Final = 0x2112A442
_HEADER: Final = struct.Struct("!HHI12s")
_ATTRIBUTE: Final = struct.Struct("!HH")
_FAMILIES: Final = {4: 1, 16: 2}  # by the length of the address


@dataclass(frozen=True, slots=True)
class Message:
    """Holds a STUN message. `attributes` are keyed by type. Of duplicates, only the first counts (RFC 8489, 14)."""

    kind: int
    transaction: bytes
    attributes: Mapping[int, bytes]


def encode(message: Message) -> bytes:
    body = b"".join(
        _ATTRIBUTE.pack(kind, len(value)) + value + bytes(-len(value) % 4) for kind, value in message.attributes.items()
    )
    return _HEADER.pack(message.kind, len(body), _MAGIC, message.transaction) + body


def decode(datagram: bytes) -> Message | None:
    """Parses a STUN message; returns None if the datagram is not one."""
    if len(datagram) < _HEADER.size or datagram[0] > 3:
        return None
    kind, length, magic, transaction = _HEADER.unpack_from(datagram)
    if magic != _MAGIC or length % 4 or length != len(datagram) - _HEADER.size:
        return None
    attributes: dict[int, bytes] = {}
    at = _HEADER.size
    while at < len(datagram):
        attribute, size = _ATTRIBUTE.unpack_from(datagram, at)
        at += _ATTRIBUTE.size
        if at + size > len(datagram):
            return None
        attributes.setdefault(attribute, datagram[at : at + size])
        at += size + -size % 4
    return Message(kind, transaction, attributes)


def is_answerable(request: Message) -> bool:
    """Returns whether the message is a Binding request without unknown required attributes."""
    return request.kind == REQUEST and all(kind > _REQUIRED_MAX or kind == USERNAME for kind in request.attributes)


def mapped_address(endpoint: Endpoint, transaction: bytes) -> bytes:
    """Encodes the value of XOR-MAPPED-ADDRESS (14.2) for a request's source address."""
    host = ip_address(endpoint[0]).packed
    return struct.pack("!xBH", _FAMILIES[len(host)], endpoint[1] ^ _MAGIC >> 16) + _xor(host, transaction)


def mapped(answer: Message) -> Endpoint | None:
    """Returns the client's address as the server saw it; None if the response lacks it."""
    value = answer.attributes.get(XOR_MAPPED_ADDRESS, b"")
    host = value[4:]
    if len(value) < 4 or _FAMILIES.get(len(host)) != value[1]:
        return None
    port = int.from_bytes(value[2:4], "big") ^ _MAGIC >> 16
    return str(ip_address(_xor(host, answer.transaction))), port


def _xor(host: bytes, transaction: bytes) -> bytes:
    return bytes(byte ^ other for byte, other in zip(host, struct.pack("!I", _MAGIC) + transaction, strict=False))
