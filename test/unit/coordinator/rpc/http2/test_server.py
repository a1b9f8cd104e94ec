"""Where the coordinator's HTTP/2 server listens."""

from __future__ import annotations

import asyncio
import errno
import socket

import grpc
import grpc.aio
import pytest

from cloudless.coordinator.rpc.http2 import session
from cloudless.coordinator.rpc.http2.server import Http2Server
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
