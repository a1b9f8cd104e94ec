"""Writes and reads individual HTTP/2 frames, for tests of input that gRPC clients never send."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, _, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM, END_HEADERS, PADDED, ACK = 1, 4, 8, 1
PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_INITIAL_WINDOW_SIZE: Final = 4
_WINDOW_BYTES: Final = 65535


class Frame(NamedTuple):
    kind: int
    flags: int
    stream: int
    payload: bytes


def frame(kind: int, flags: int = 0, stream: int = 0, payload: bytes = b"") -> bytes:
    return struct.pack("!I", len(payload))[1:] + struct.pack("!BBI", kind, flags, stream) + payload


def frames(data: bytes) -> Iterator[Frame]:
    """Parses data that consists of whole frames."""
    at = 0
    while at < len(data):
        length = int.from_bytes(data[at : at + 3], "big")
        kind, flags, stream = struct.unpack_from("!BBI", data, at + 3)
        yield Frame(kind, flags, stream, data[at + 9 : at + 9 + length])
        at += 9 + length


def fields(*pairs: tuple[str, str]) -> bytes:
    """Header fields, each of them literal (RFC 7541, 6.2.2)."""
    return b"".join(b"\0" + _text(name) + _text(value) for name, value in pairs)


def _text(text: str) -> bytes:
    data = text.encode("latin-1")
    if len(data) < 127:
        return bytes([len(data)]) + data
    rest, coded = len(data) - 127, bytearray([127])
    while rest >= 128:
        coded.append(rest % 128 + 128)
        rest //= 128
    return bytes([*coded, rest]) + data


def request(stream: int, *more: tuple[str, str], path: str = "/test.T/Echo", flags: int = 0) -> bytes:
    """The HEADERS frame that starts a call."""
    head = (":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "here"), ("te", "trailers")
    block = fields(*head, ("content-type", "application/grpc"), *more)
    return frame(HEADERS, END_HEADERS | flags, stream, block)


def message(data: bytes, *, packed: bool = False) -> bytes:
    """Adds gRPC's length prefix to a message, for use in DATA frames."""
    return struct.pack("!BI", packed, len(data)) + data


class Windows:
    """Tracks how much a client may send. Pass all server output to `read`. The server's settings apply only after the
    client acknowledges them."""

    def __init__(self) -> None:
        self.initial = self.connection = _WINDOW_BYTES
        self.streams: dict[int, int] = {}

    def read(self, data: bytes) -> None:
        for kind, flags, stream, payload in frames(data):
            if kind == SETTINGS and not flags & ACK:
                for at in range(0, len(payload), 6):
                    name, value = struct.unpack_from("!HI", payload, at)
                    if name == _INITIAL_WINDOW_SIZE:
                        self.initial = value
            elif kind == WINDOW_UPDATE:
                (more,) = struct.unpack("!I", payload)
                if stream:
                    self.streams[stream] = self.left(stream) + more
                else:
                    self.connection += more

    def left(self, stream: int) -> int:
        return self.streams.get(stream, self.initial)

    def spend(self, stream: int, length: int) -> bool:
        """Consumes this much of the window if it is available, and returns whether it was."""
        if min(self.connection, self.left(stream)) < length:
            return False
        self.connection -= length
        self.streams[stream] = self.left(stream) - length
        return True


class Socket(asyncio.Transport):
    """The subset of a transport that a connection uses. Output accumulates in `sent`."""

    def __init__(self, **about: Any) -> None:
        super().__init__(about)
        self.sent = b""
        self.reading = True
        self.closed = ""

    def write(self, data: Any) -> None:
        self.sent += data

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def can_write_eof(self) -> bool:
        return False  # as under TLS

    def is_closing(self) -> bool:
        return bool(self.closed)

    def close(self) -> None:
        self.closed = self.closed or "closed"

    def abort(self) -> None:
        self.closed = "aborted"

    def kinds(self) -> list[tuple[int, int]]:
        """The types of the frames sent since the last call."""
        sent, self.sent = self.sent, b""
        return [(each.kind, each.stream) for each in frames(sent)]
