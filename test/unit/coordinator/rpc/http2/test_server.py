"""Where the coordinator's HTTP/2 server listens, and how it allocates for many clients."""

from __future__ import annotations

import asyncio
import errno
import socket

import grpc
import grpc.aio
import pytest

from cloudless.coordinator.rpc.http2 import server as http2_server
from cloudless.coordinator.rpc.http2 import session
from cloudless.coordinator.rpc.http2.server import Http2Server
from cloudless.host import malloc_tuning
from cloudless.testing.missing import missing


async def echo(request: bytes, context: object) -> bytes:
    return request


HANDLERS = grpc.method_handlers_generic_handler("test.T", {"Echo": grpc.unary_unary_rpc_method_handler(echo)})


@pytest.fixture
def server() -> Http2Server:
    if why_not := session.why_not():
        missing(f"the HTTP/2 server in C: {why_not}")
    return Http2Server(HANDLERS, None)


def answers(host: str, port: int) -> bool:
    with grpc.insecure_channel(f"{host}:{port}") as channel:
        try:
            return bool(channel.unary_unary("/test.T/Echo")(b"here", timeout=60) == b"here")
        except grpc.RpcError:
            return False


@pytest.mark.parametrize(
    ("host", "reached"),
    [
        ("0.0.0.0", {"127.0.0.1", "[::1]"}),
        ("[::]", {"127.0.0.1", "[::1]"}),
        ("127.0.0.1", {"127.0.0.1"}),
        ("[::1]", {"[::1]"}),
    ],
)
async def test_addresses(server: Http2Server, host: str, reached: set[str]) -> None:
    if not socket.has_ipv6:
        missing("there is no IPv6")
    port = server.bind(host, 0)
    await server.start()
    found = {each for each in ("127.0.0.1", "[::1]") if await asyncio.to_thread(answers, each, port)}
    await server.stop(None)
    assert found == reached


async def test_port_in_use_cannot_be_bound(server: Http2Server) -> None:
    port = server.bind("127.0.0.1", 0)
    with pytest.raises(OSError, match="in use") as taken:
        Http2Server(HANDLERS, None).bind("127.0.0.1", port)
    assert taken.value.errno == errno.EADDRINUSE
    await server.stop(None)
    again = Http2Server(HANDLERS, None)
    assert again.bind("127.0.0.1", port) == port
    await again.stop(None)


async def test_large_buffers_are_mapped_only_while_many_clients_connect(server: Http2Server, monkeypatch) -> None:
    settings: asyncio.Queue[str] = asyncio.Queue()
    monkeypatch.setattr(malloc_tuning, "map_large_buffers", lambda: settings.put_nowait("mapped"))
    monkeypatch.setattr(malloc_tuning, "reuse_large_buffers", lambda: settings.put_nowait("reused"))
    monkeypatch.setattr(http2_server, "CHECK_S", 0.05)
    monkeypatch.setattr(http2_server, "_MANY_NEW_CONNECTIONS", 1)
    port = server.bind("127.0.0.1", 0)
    await server.start()
    await asyncio.sleep(0.2)
    assert settings.empty()
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall(b"PRI")
        async with asyncio.timeout(30):
            assert [await settings.get(), await settings.get()] == ["mapped", "reused"]
    await server.stop(None)
