"""A DNS client, written independently of the resolver that it tests."""

from __future__ import annotations

import socket
import struct
from dataclasses import dataclass


@dataclass(frozen=True)
class Answer:
    """`records` is the answer section as text: an address, a name, or `PORT NAME`."""

    number: int
    code: int
    truncated: bool
    records: list[str]


def ask(name: str, kind: int = 1, *, number: int = 1, udp_bytes: int = 0) -> bytes:
    """Sends a query, with EDNS if `udp_bytes` is set."""
    labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split(".") if part)
    option = b"\0" + struct.pack("!HHIH", 41, udp_bytes, 0, 0) if udp_bytes else b""
    header = struct.pack("!HHHHHH", number, 0x0100, 1, 0, 0, 1 if udp_bytes else 0)
    return header + labels + b"\0" + struct.pack("!HH", kind, 1) + option


def read_answer(message: bytes) -> Answer:
    number, flags, questions, answers, _, _ = struct.unpack_from("!HHHHHH", message)
    assert flags & 0x8000
    assert questions == 1
    _, position = _name(message, 12)
    position += 4
    records = []
    for _ in range(answers):
        _, position = _name(message, position)
        kind, _, _, length = struct.unpack_from("!HHIH", message, position)
        position += 10
        if kind == 1:
            records.append(socket.inet_ntoa(message[position : position + length]))
        elif kind == 28:
            records.append(socket.inet_ntop(socket.AF_INET6, message[position : position + length]))
        elif kind == 33:
            port = struct.unpack_from("!HHH", message, position)[2]
            records.append(f"{port} {_name(message, position + 6)[0]}")
        else:
            records.append(_name(message, position)[0])
        position += length
    return Answer(number, flags & 15, bool(flags & 0x0200), records)


def _name(message: bytes, position: int) -> tuple[str, int]:
    labels: list[str] = []
    end = 0
    while (length := message[position]) != 0:
        if length >= 0xC0:
            end = end or position + 2
            position = struct.unpack_from("!H", message, position)[0] & 0x3FFF
            continue
        labels.append(message[position + 1 : position + 1 + length].decode("latin-1"))
        position += 1 + length
    return ".".join(labels), end or position + 1
