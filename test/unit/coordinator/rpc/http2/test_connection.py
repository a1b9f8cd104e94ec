"""One connection of the coordinator's HTTP/2 server, over a fake socket."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import grpc
import pytest

from cloudless.coordinator.rpc.http2 import session as http2
from cloudless.coordinator.rpc.http2.connection import CHECK_S, Connection, Limits
from cloudless.testing.missing import missing
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.http2_client import Socket, Windows, frame, frames, message, request

CANCEL = bytes([0, 0, 0, 8])


class Methods(grpc.GenericRpcHandler):  # type: ignore[misc]
    def __init__(self, handler: Callable[..., Any], *, streams: bool) -> None:
        make = grpc.stream_unary_rpc_method_handler if streams else grpc.unary_unary_rpc_method_handler
        self._handler = make(handler)

    def service(self, handler_call_details: Any) -> Any:
        return self._handler


class Certificateless:
    """An SSLObject of a peer that speaks another protocol."""

    def selected_alpn_protocol(self) -> None:
        return None


@pytest.fixture(autouse=True)
def library() -> None:
    if why_not := http2.why_not():
        missing(f"the HTTP/2 server in C: {why_not}")


async def echo(request: bytes, context: Any) -> bytes:
    return request


def connect(handler: Callable[..., Any] = echo, *, streams: bool = False, **about: Any) -> tuple[Connection, Socket]:
    limits, socket = Limits(received=10**6, sent=10**6), Socket(**about)
    connection = Connection(Methods(handler, streams=streams), limits, lambda _: None)
    connection.connection_made(socket)
    if not socket.closed:
        connection.data_received(client.PREFACE + frame(client.SETTINGS))
    return connection, socket


async def turn() -> None:
    """Runs the due callbacks, and those that they schedule."""
    for _ in range(5):
        await asyncio.sleep(0)


def call(stream: int, data: bytes = b"") -> bytes:
    return request(stream) + frame(client.DATA, client.END_STREAM, stream, message(data))


async def test_idle_peer_is_pinged_and_dropped_a_minute_later() -> None:
    connection, socket = connect()

    async def after(seconds: int) -> list[tuple[int, int]]:
        for _ in range(int(seconds / CHECK_S)):
            connection.check()
        await turn()
        return socket.kinds()

    await turn()
    socket.kinds()
    assert await after(5) == []
    assert await after(5) == [(client.PING, 0)]
    assert await after(55) == []  # the ping is sent only once
    connection.data_received(frame(client.PING, client.ACK, 0, bytes(8)))
    assert await after(5) == []
    assert await after(5) == [(client.PING, 0)]
    assert (await after(55), socket.closed) == ([], "")
    assert (await after(5), socket.closed) == ([], "aborted")
    connection.connection_lost(None)
    connection.check()


async def test_pings_are_answered_without_limit() -> None:
    """Cloudless clients ping every ten seconds, also on connections that are idle for weeks."""
    connection, socket = connect()
    for _ in range(20_000):
        connection.data_received(frame(client.PING, 0, 0, b"12345678"))
        await asyncio.sleep(0)
    await turn()
    assert socket.closed == ""
    assert socket.kinds().count((client.PING, 0)) == 20_000


async def test_burst_of_calls_pauses_reading_until_they_are_started() -> None:
    begun = 0

    async def handler(request: bytes, context: Any) -> bytes:
        nonlocal begun
        begun += 1
        return b""

    connection, socket = connect(handler)
    given_up = b"".join(call(stream) + frame(client.RST_STREAM, 0, stream, CANCEL) for stream in range(1, 8001, 2))
    connection.data_received(given_up + call(8001))
    assert not socket.reading
    await asyncio.sleep(0)
    assert not socket.reading
    while not begun:
        await asyncio.sleep(0)
    await turn()
    assert socket.reading
    assert begun == 1  # the others were cancelled before their handlers ran
    assert connection.calls == {}


async def test_single_response_is_written_at_once_and_several_are_batched() -> None:
    waiting: list[asyncio.Future[None]] = []

    async def handler(request: bytes, context: Any) -> bytes:
        waiting.append(asyncio.get_running_loop().create_future())
        await waiting[-1]
        return request

    class Pieces(Socket):
        def write(self, data: Any) -> None:
            pieces.append(sum(each.kind == client.DATA for each in frames(data)))

    pieces: list[int] = []
    connection = Connection(Methods(handler, streams=False), Limits(received=10**6, sent=10**6), lambda _: None)
    connection.connection_made(Pieces())
    connection.data_received(client.PREFACE + frame(client.SETTINGS) + call(1))
    await turn()
    pieces.clear()
    waiting[0].set_result(None)
    await asyncio.sleep(0)  # in the same iteration in which its handler resumes
    assert pieces == [1]

    connection.data_received(b"".join(call(stream) for stream in range(3, 23, 2)))
    await turn()
    for each in waiting[1:9]:
        each.set_result(None)
    await turn()
    assert pieces == [1, 8]
    for each in waiting[9:]:
        each.set_result(None)
    await turn()
    assert pieces == [1, 8, 2]


async def test_connection_without_negotiated_h2_is_aborted() -> None:
    connection, socket = connect(ssl_object=Certificateless())
    assert (socket.closed, socket.sent) == ("aborted", b"")
    connection.data_received(b"GET / HTTP/1.1\r\n\r\n")
    connection.connection_lost(None)


@pytest.mark.parametrize("data", [b"GET / HTTP/1.1\r\nHost: here\r\n\r\n", bytes(100)])
async def test_other_protocol_gets_goaway_and_is_closed(data: bytes) -> None:
    connection, socket = connect()
    connection.data_received(data)
    await turn()
    assert socket.closed == "closed"
    assert socket.kinds()[-1] == (client.GOAWAY, 0)
    connection.data_received(b"more")
    connection.connection_lost(None)
    assert connection.done.done()
    assert connection.closed.done()


async def test_plaintext_connection_half_closes_and_waits_for_the_peer() -> None:
    """Otherwise the peer may lose the last response: closing a socket with unread data resets the connection."""

    class Clear(Socket):
        def can_write_eof(self) -> bool:
            return True

        def write_eof(self) -> None:
            self.closed = "half"

    socket = Clear()
    connection = Connection(Methods(echo, streams=False), Limits(received=10**6, sent=10**6), lambda _: None)
    connection.connection_made(socket)
    connection.data_received(client.PREFACE + frame(client.SETTINGS) + call(1, b"the last one"))
    connection.leave()
    await turn()
    assert (socket.closed, connection.done.done()) == ("half", True)
    assert b"the last one" in socket.sent
    connection.data_received(frame(client.WINDOW_UPDATE, 0, 0, bytes([0, 1, 0, 0])))
    assert socket.closed == "half"
    assert connection.eof_received() is None  # returning None closes the connection
    connection.connection_lost(None)


async def test_non_grpc_request_gets_a_response() -> None:
    connection, socket = connect()
    await turn()
    socket.kinds()
    pairs = ((":method", "GET"), (":scheme", "http"), (":path", "/"), (":authority", "here"))
    connection.data_received(frame(client.HEADERS, client.END_HEADERS | client.END_STREAM, 1, client.fields(*pairs)))
    await turn()
    assert socket.kinds() == [(client.HEADERS, 1)]
    assert socket.closed == ""


async def test_graceful_close_waits_until_the_last_response_is_sent() -> None:
    """A response may exceed the client's flow-control window."""

    async def handler(request: bytes, context: Any) -> bytes:
        return bytes(100_000)

    connection, socket = connect(handler)
    connection.data_received(call(1))
    await turn()
    connection.leave()
    connection.leave()
    await turn()
    assert socket.closed == ""
    assert not connection.done.done()
    connection.data_received(frame(client.WINDOW_UPDATE, 0, 0, bytes([0, 1, 0, 0])))
    connection.data_received(frame(client.WINDOW_UPDATE, 0, 1, bytes([0, 1, 0, 0])))
    await turn()
    assert socket.closed == "closed"
    assert connection.done.done()
    assert sum(len(each.payload) for each in frames(socket.sent) if each.kind == client.DATA) == 100_005


async def test_handler_is_cancelled_only_once() -> None:
    """The client cancels and then disconnects. The disconnect must not interrupt the handler's cleanup."""
    cleaned, go = asyncio.Event(), asyncio.Event()

    async def handler(request: bytes, context: Any) -> bytes:
        try:
            await asyncio.Event().wait()
        finally:
            await go.wait()
            cleaned.set()
        return b""

    connection, _ = connect(handler)
    connection.data_received(call(1))
    await turn()
    connection.data_received(frame(client.RST_STREAM, 0, 1, CANCEL))
    await turn()
    connection.connection_lost(None)
    await turn()
    go.set()
    await asyncio.wait_for(cleaned.wait(), 60)
    await turn()
    assert connection.calls == {}


async def test_unread_empty_messages_are_limited_by_flow_control() -> None:
    async def handler(requests: Any, context: Any) -> bytes:
        await asyncio.Event().wait()
        return b""

    connection, socket = connect(handler, streams=True)
    await turn()
    windows, data, sent = Windows(), message(b"") * 3000, 0
    windows.read(socket.sent)
    connection.data_received(frame(client.SETTINGS, client.ACK) + request(1))
    while windows.spend(1, len(data)):
        sent += len(data)
        assert sent < 5 * 2**20
        socket.sent = b""
        connection.data_received(frame(client.DATA, 0, 1, data))
        await turn()
        windows.read(socket.sent)
    connection.connection_lost(None)


@pytest.mark.parametrize("how", ["given up", "cut off", "answered"])
async def test_concurrent_reader_gets_an_error_when_the_call_ends(how: str) -> None:
    """It must not mistake this for the end of the client's stream, such as the end of a file."""
    reading: list[asyncio.Task[Any]] = []

    async def handler(requests: Any, context: Any) -> bytes:
        reading.append(asyncio.create_task(context.read()))
        await asyncio.sleep(0)
        if how != "answered":
            await asyncio.Event().wait()
        return b""

    connection, _ = connect(handler, streams=True)
    connection.data_received(request(1))
    await turn()
    if how == "given up":
        connection.data_received(frame(client.RST_STREAM, 0, 1, CANCEL))
    elif how == "cut off":
        connection.connection_lost(None)
    with pytest.raises(asyncio.InvalidStateError):
        await asyncio.wait_for(reading[0], 60)
