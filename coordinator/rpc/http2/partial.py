"""Tracks the streams of a connection that are in the middle of a message.

The session reports complete messages only, so a stream that stalls within a message looks idle. This module
distinguishes the two by the lengths of frames (RFC 9113, 4.1 and 6.1) and of gRPC messages. It validates nothing and
keeps no payload: it sees only bytes that the session has accepted.
"""

import struct
from dataclasses import dataclass
from typing import Final

_PREFACE_BYTES: Final = 24
_HEADER: Final = struct.Struct("!IBI")  # length and type, flags, stream
_HEADER_BYTES: Final = _HEADER.size
_STREAM_MASK: Final = 2**31 - 1
_DATA: Final = 0
_END_STREAM: Final = 1
_PADDED: Final = 8
_PREFIX_BYTES: Final = 5  # a message's prefix: the compression flag and the length


@dataclass(slots=True)
class PartialMessage:
    """Describes a message that is partly received or still expected. Times are sums of the connection's check
    intervals, so a coordinator that was suspended times out no client."""

    prefix: bytes = b""
    missing_bytes: int = 0  # known once the prefix is complete
    age_s: float = 0.0
    stalled_s: float = 0.0  # time since the message's last byte arrived
    refused: bool = False


class PartialMessages:
    """Tracks the incomplete message of each stream in `streams`. Its owner removes the entries of closed streams."""

    def __init__(self) -> None:
        self.streams: dict[int, PartialMessage] = {}
        self._rest = b""  # the received part of an incomplete frame header
        self._stream = 0  # the stream of the current DATA frame
        self._payload_bytes = 0  # payload bytes still expected in the current frame
        self._skipped_bytes = _PREFACE_BYTES  # bytes to skip after the payload: padding, or a non-DATA frame

    def feed(self, data: bytes) -> None:
        """Scans received HTTP/2 frames, and updates which streams have an incomplete gRPC message."""
        if self._rest:
            data, self._rest = self._rest + data, b""
        at, end = 0, len(data)
        payload, skipped = self._payload_bytes, self._skipped_bytes
        while True:
            if payload:
                taken = min(payload, end - at)
                self._advance(data, at, at + taken)
                at, payload = at + taken, payload - taken
            at += skipped
            if payload or at >= end:
                self._payload_bytes, self._skipped_bytes = payload, at - end
                return
            if end - at < _HEADER_BYTES:
                break
            first, flags, stream = _HEADER.unpack_from(data, at)
            skipped = first >> 8
            if first & 0xFF != _DATA:
                at += _HEADER_BYTES
            elif flags & _END_STREAM and at + _HEADER_BYTES + skipped <= end:  # the usual unary request
                at += _HEADER_BYTES
                if self.streams:
                    self.streams.pop(stream & _STREAM_MASK, None)
            elif flags & _PADDED and skipped:
                if end - at == _HEADER_BYTES:
                    break
                padding = min(data[at + _HEADER_BYTES], skipped - 1)
                self._stream, payload, skipped = stream & _STREAM_MASK, skipped - 1 - padding, padding
                at += _HEADER_BYTES + 1
            else:
                self._stream, payload, skipped = stream & _STREAM_MASK, skipped, 0
                at += _HEADER_BYTES
        self._rest, self._payload_bytes, self._skipped_bytes = data[at:], 0, 0

    def _advance(self, data: bytes, at: int, end: int) -> None:
        """Consumes DATA payload of the current stream, tracking how many bytes its message lacks."""
        message = self.streams.pop(self._stream, None)
        while at < end:
            if message is None:
                message = PartialMessage()
            message.stalled_s = 0.0
            if len(message.prefix) < _PREFIX_BYTES:
                taken = min(_PREFIX_BYTES - len(message.prefix), end - at)
                message.prefix += data[at : at + taken]
                at += taken
                if len(message.prefix) < _PREFIX_BYTES:
                    break
                message.missing_bytes = int.from_bytes(message.prefix[1:], "big")
            taken = min(message.missing_bytes, end - at)
            at += taken
            message.missing_bytes -= taken
            if not message.missing_bytes:
                message = None
        if message is not None:
            self.streams[self._stream] = message
