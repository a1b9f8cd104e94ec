"""Incomplete requests time out on the coordinator's HTTP/2 server, and idle streams do not."""

from __future__ import annotations

import asyncio
import struct
from typing import Any

import grpc
import grpc.aio
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.rpc.http2 import session
from cloudless.coordinator.rpc.http2.connection import CHECK_S, Connection, Limits
from cloudless.coordinator.rpc.http2.partial import PartialMessages
from cloudless.testing.missing import missing
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.http2_client import DATA, Socket, frame, message, request

MIB = 2**20


class Peer:
    """A client that answers pings, and a server with /unary, /reads and /waits."""

    def __init__(self, path: str, settings: bytes = b"") -> None:
        if why_not := session.why_not():
            missing(f"the HTTP/2 server in C: {why_not}")
        self.socket, self.may_read = Socket(), asyncio.Event()
        self.connection = Connection(self, Limits(received=4 * MIB, sent=MIB), lambda _: None)
        self.connection.connection_made(self.socket)
        self.connection.data_received(client.PREFACE + frame(client.SETTINGS, payload=settings))
        self.connection.data_received(frame(client.SETTINGS, client.ACK) + request(1, path=path))

    def service(self, handler_call_details: Any) -> Any:
        async def read(_: Any, context: Any) -> None:
            await context.write(b"begun")
            if handler_call_details.method == "/waits":
                await self.may_read.wait()
            while await context.read() is not grpc.aio.EOF:
                pass

        if handler_call_details.method == "/unary":
            return grpc.unary_stream_rpc_method_handler(read)
        return grpc.stream_stream_rpc_method_handler(read)

    def send(self, data: bytes) -> None:
        for at in range(0, len(data), 16384):
            self.connection.data_received(frame(DATA, 0, 1, data[at : at + 16384]))

    async def seconds_until_reset(self, trickle: bytes = b"") -> float | None:
        """Counted from the first check; None: the stream is still open after ten minutes."""
        for check in range(int(600 / CHECK_S)):
            self.connection.data_received(frame(client.PING, client.ACK, 0, bytes(8)))
            self.send(trickle)
            self.connection.check()
            for _ in range(5):
                await asyncio.sleep(0)
            if self.socket.closed or (client.RST_STREAM, 1) in self.socket.kinds():
                return check * CHECK_S
        return None

    async def close(self) -> None:
        self.connection.connection_lost(None)
        await asyncio.sleep(0)


HALF = message(bytes(1000))[:500]


@pytest.mark.parametrize(
    ("path", "sent", "trickle", "seconds"),
    [
        ("/unary", b"", b"", 30),
        ("/unary", HALF[:2], b"", 30),
        ("/unary", HALF, b"", 30),
        ("/unary", HALF, b"x", 120),
        ("/unary", message(b"watch"), b"", None),
        ("/unary", message(b"watch") + HALF, b"", 30),
        ("/reads", b"", b"", None),
        ("/reads", message(b"") + message(b"one"), b"", None),
        ("/reads", message(b"one") + HALF, b"", 30),
        ("/reads", message(b"one")[:6], message(b"one")[6:] + message(b"one")[:6], None),  # always within the next
    ],
    ids=lambda value: f"{len(value)}B" if isinstance(value, bytes) else None,
)
async def test_only_an_incomplete_message_times_out(
    path: str, sent: bytes, trickle: bytes, seconds: int | None
) -> None:
    peer = Peer(path)
    peer.send(sent)
    assert await peer.seconds_until_reset(trickle) == seconds
    assert (bool(peer.connection.calls), peer.socket.closed) == (seconds is None, "")
    await peer.close()


async def test_time_under_backpressure_does_not_count() -> None:
    peer = Peer("/waits")
    peer.send(message(bytes(MIB + 1)) + HALF)
    assert await peer.seconds_until_reset() is None
    peer.may_read.set()
    await asyncio.sleep(0)
    assert await peer.seconds_until_reset() == 30
    await peer.close()


async def test_peer_that_keeps_a_refused_stream_open_is_disconnected() -> None:
    peer = Peer("/reads", struct.pack("!HI", 4, 0))  # a window of zero: the trailers wait behind the first response
    peer.send(HALF)
    assert await peer.seconds_until_reset() == 60
    assert peer.socket.closed == "aborted"
    await peer.close()


@given(st.data())
def test_partial_messages_are_found_however_the_bytes_are_framed_and_split(data: st.DataObject) -> None:
    unsent, ends, sent = {}, {}, {1: 0, 3: 0}
    for stream in sent:
        messages = [message(each) for each in data.draw(st.lists(st.binary(max_size=12), max_size=4))]
        unsent[stream] = b"".join(messages)
        ends[stream] = {len(b"".join(messages[:count])) for count in range(len(messages) + 1)}
    wire = client.PREFACE
    steps = st.tuples(st.sampled_from([1, 3]), st.integers(0, 20), st.none() | st.integers(0, 6), st.booleans())
    for stream, length, padding, other in data.draw(st.lists(steps, max_size=10)):
        payload, unsent[stream] = unsent[stream][:length], unsent[stream][length:]
        sent[stream] += len(payload)
        if padding is not None:
            payload = bytes([padding]) + payload + bytes(padding)
        wire += frame(DATA, 0 if padding is None else client.PADDED, stream, payload)
        wire += request(5) + frame(DATA, client.END_STREAM, 5, message(b"unary")) if other else b""
    partial, step = PartialMessages(), data.draw(st.integers(1, 200))
    for at in range(0, len(wire), step):
        partial.feed(wire[at : at + step])
    assert set(partial.streams) == {stream for stream in sent if sent[stream] not in ends[stream]}
