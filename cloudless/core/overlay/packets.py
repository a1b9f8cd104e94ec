"""Parses untrusted input: UDP datagrams from other nodes and IP packets from replicas. Pure, and fuzzed.

Every length field is checked.
"""

from __future__ import annotations

import struct
from typing import Final, TypeAlias

from cloudless.core.overlay.embedded import IPV6_MTU_MIN, Embedding

CONNECTION_ID_BYTES: Final = 8  # the length of the connection ids that nodes choose
INITIAL_BYTES_MIN: Final = 1200  # the minimum size of a connection's first datagram (RFC 9000, 14.1)

# Control messages between nodes. No IP packet starts with these bytes.
ECHO, ECHOED = b"\x00", b"\x01"
WHERE, THERE = b"\x02", b"\x03"  # asks for the coordinators' addresses; the answer, separated by spaces

_LONG_HEADER, _FIXED_BIT = 0x80, 0x40
_CONNECTION_ID_BYTES_MAX: Final = 20
_IPV4_HEADER_MIN: Final = 20
_IPV6_HEADER: Final = 40
_ICMP, _ICMPV6 = 1, 58
_ICMP_UNREACHABLE, _HOST_UNREACHABLE = 3, 1
_ICMPV6_UNREACHABLE, _ADDRESS_UNREACHABLE, _ICMPV6_ECHO = 1, 3, 128

# source and destination, 4 bytes each; for IPv6, the embedded IPv4 addresses
Addresses: TypeAlias = tuple[bytes, bytes]


def is_quic(datagram: bytes) -> bool:
    """Returns whether the datagram may be QUIC. The port's other protocols start with other bytes (RFC 9443)."""
    return bool(datagram) and bool(datagram[0] & _FIXED_BIT)


def connection_id(datagram: bytes) -> bytes:
    """Returns the datagram's QUIC connection id; empty if it is not QUIC (a STUN message, for example)."""
    if len(datagram) < 1 + CONNECTION_ID_BYTES or not datagram[0] & _FIXED_BIT:
        return b""
    if not datagram[0] & _LONG_HEADER:
        return datagram[1 : 1 + CONNECTION_ID_BYTES]
    length = datagram[5]
    if length > _CONNECTION_ID_BYTES_MAX or len(datagram) < 6 + length:
        return b""
    return datagram[6 : 6 + length]


def may_begin(datagram: bytes) -> bool:
    """Returns whether the datagram can be the first of a connection: a QUIC version 1 Initial."""
    return len(datagram) >= INITIAL_BYTES_MIN and datagram[0] & 0xF0 == 0xC0 and datagram[1:5] == b"\0\0\0\1"


def addresses(packet: bytes, ipv6: Embedding | None = None) -> Addresses | None:
    """Returns the source and destination of a packet between fabric addresses; None for any other packet. If `ipv6` is
    None, IPv6 packets give None."""
    return _ipv6(packet, ipv6) if ipv6 is not None and packet[:1] and packet[0] >> 4 == 6 else _ipv4_addresses(packet)


def _ipv6(packet: bytes, ipv6: Embedding) -> Addresses | None:
    """Returns the IPv4 addresses embedded in an IPv6 packet's source and destination; None if it has none."""
    if len(packet) < _IPV6_HEADER or int.from_bytes(packet[4:6], "big") != len(packet) - _IPV6_HEADER:
        return None
    source, destination = ipv6.read(packet[8:24]), ipv6.read(packet[24:40])
    return (source, destination) if source and destination else None


def _ipv4_addresses(packet: bytes) -> Addresses | None:
    """Returns an IPv4 packet's source and destination address, or None if it is malformed."""
    if len(packet) < _IPV4_HEADER_MIN or packet[0] >> 4 != 4 or int.from_bytes(packet[2:4], "big") != len(packet):
        return None
    return packet[12:16], packet[16:20]


def unreachable(packet: bytes, ipv6: Embedding | None = None) -> bytes:
    """Returns the ICMP destination-unreachable message (RFC 792, RFC 4443) for a packet. Its source is the packet's
    destination, because a kernel drops packets from its own addresses. It is empty if none may be sent: for an ICMP
    error, a later fragment, or a packet that `addresses` rejects."""
    if addresses(packet, ipv6) is None:
        return b""
    if packet[0] >> 4 == 6:
        return _unreachable_ipv6(packet)
    header = (packet[0] & 0x0F) * 4
    if not _IPV4_HEADER_MIN <= header <= len(packet):
        return b""
    is_error = packet[9] == _ICMP and packet[header : header + 1] not in (b"\x08", b"\x00")  # an echo is not an error
    if is_error or int.from_bytes(packet[6:8], "big") & 0x1FFF:
        return b""
    message = struct.pack("!BBHI", _ICMP_UNREACHABLE, _HOST_UNREACHABLE, 0, 0) + packet[: header + 8]
    message = message[:2] + _checksum(message) + message[4:]
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(message), 0, 0, 64, _ICMP, 0) + packet[16:20] + packet[12:16]
    return head[:10] + _checksum(head) + head[12:] + message


def _unreachable_ipv6(packet: bytes) -> bytes:
    """Builds the ICMPv6 "address unreachable" reply to a packet, or nothing for an ICMPv6 error."""
    if packet[6] == _ICMPV6 and packet[40:41] < bytes([_ICMPV6_ECHO]):  # lower types are errors
        return b""
    message = struct.pack("!BBHI", _ICMPV6_UNREACHABLE, _ADDRESS_UNREACHABLE, 0, 0) + packet
    message = message[: IPV6_MTU_MIN - _IPV6_HEADER]
    ends = packet[24:40] + packet[8:24]
    checksum = _checksum(ends + struct.pack("!II", len(message), _ICMPV6) + message)
    head = struct.pack("!IHBB", 6 << 28, len(message), _ICMPV6, 64) + ends
    return head + message[:2] + checksum + message[4:]


def _checksum(data: bytes) -> bytes:
    """Returns the Internet checksum (RFC 1071)."""
    padded = data + b"\0" * (len(data) % 2)
    total = sum(struct.unpack(f"!{len(padded) // 2}H", padded))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return struct.pack("!H", ~total & 0xFFFF)
