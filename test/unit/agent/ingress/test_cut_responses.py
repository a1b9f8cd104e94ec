"""A response that the replica does not finish is an error for curl, nghttp and gRPC, in every HTTP version."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest

from cloudless.agent.ingress import processes
from cloudless.api.v1.ingress_table_pb2 import IngressCertificate
from cloudless.testing.missing import missing
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.echo_server import grpc_echo
from cloudless.testing.network.ingress_node import LocalIngress, local_ingress, output, require_haproxy, route
from cloudless.testing.waiting import eventually

CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n"
FRAMINGS = {  # the first half of a response, and the second
    "between-chunks": (CHUNKED + b"2\r\nab\r\n", b"0\r\n\r\n"),
    "within-a-chunk": (CHUNKED + b"4\r\nab", b"cd\r\n0\r\n\r\n"),
    "large": (CHUNKED + (b"10000\r\n" + bytes(0x10000) + b"\r\n") * 32, b"0\r\nDigest: x\r\n\r\n"),
    "length": (b"Content-Length: 4\r\n\r\nab", b"cd"),
    "unframed": (b"\r\nab", b"cd"),
}
FRAMED = [name for name in FRAMINGS if name != "unframed"]


@contextlib.asynccontextmanager
async def replica() -> AsyncIterator[int]:
    """`/FRAMING/ENDING` sends the first half, and then completes, closes, resets, stalls or continues for ever."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            _, framing, ending = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode().split("/")
            first, second = FRAMINGS[framing]
            head = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/plain\r\n"
            writer.write(head + first + second * (ending == "complete"))
            await writer.drain()
            if ending == "reset":
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            elif ending == "stall":
                await reader.read()
            while ending == "continue":
                writer.write(b"2\r\nab\r\n")
                await writer.drain()
                await asyncio.sleep(0.05)

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        yield server.sockets[0].getsockname()[1]


def certificate(*hosts: str) -> IngressCertificate:
    data = self_signed(*hosts)
    return IngressCertificate(id="c", hosts=hosts, chain_pem=data["tls.crt"].decode(), key_pem=data["tls.key"].decode())


async def curl(url: str, version: str, port: int, shown: str = "%{exitcode}", patience_s: int = 120) -> str:
    options = ("-skfo/dev/null", f"-m{patience_s}", "--compressed", version, "--connect-to", f"::127.0.0.1:{port}")
    return await output("curl", *options, "-w", shown, url)


@pytest.mark.slow
async def test_only_a_complete_response_is_a_success(ingress: LocalIngress) -> None:
    clients = [("http", "--http1.1", ingress.port), ("https", "--http1.1", ingress.https_port)]
    clients.append(("https", "--http2", ingress.https_port))
    if require_haproxy().version >= (2, 6):
        clients.append(("http", "--http2-prior-knowledge", ingress.port))
    async with replica() as port:
        ingress.serve("files", port)
        impatient = route("slow.test", service="files", timeout_ms=200)
        compressed = route("gzip.test", service="files", middlewares=[{"compress": {}}])
        certificates = [certificate("x.test", "slow.test", "gzip.test")]
        await ingress.apply(route("x.test", service="files"), impatient, compressed, certificates=certificates)
        paths = [f"x.test/{framing}/complete" for framing in FRAMINGS]
        paths += [f"x.test/{framing}/{ending}" for framing in FRAMED for ending in ("close", "reset")]
        paths += [
            f"gzip.test/{framing}/{ending}" for framing in ("length", "large") for ending in ("complete", "close")
        ]
        paths += [f"slow.test/{framing}/stall" for framing in FRAMED]
        asked = [(f"{scheme}://{path}", version, at) for scheme, version, at in clients for path in paths]
        statuses = await asyncio.gather(*(curl(*each) for each in asked))
    succeeded = [each for each, status in zip(asked, statuses, strict=True) if status == "0"]
    assert succeeded == [each for each in asked if each[0].endswith("/complete")]


@pytest.mark.parametrize("ending", ["close", "reset", "stall", "continue"])
@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_cut_response_leaves_no_stream_in_the_proxy(ingress: LocalIngress, scheme: str, ending: str) -> None:
    """With `continue` it is the client that leaves, as a browser leaves an event stream."""
    if require_haproxy().version < (2, 6):
        missing("HAProxy 2.6; older ones offer HTTP/2 only for gRPC")
    at, version = (ingress.port, "--http2-prior-knowledge") if scheme == "http" else (ingress.https_port, "--http2")
    async with replica() as port:
        ingress.serve("files", port)
        served = route("x.test", service="files", timeout_ms=200 if ending == "stall" else 60_000)
        await ingress.apply(served, certificates=[certificate("x.test")])
        url, directory = f"{scheme}://x.test/between-chunks/{ending}", ingress.node.proxy.generation.directory
        assert await curl(url, version, at, patience_s=1 if ending == "continue" else 60) != "0"
        await eventually(
            lambda: processes.ask(directory, ["show sess"]),
            lambda streams: f"fe={scheme} " not in streams,
            what="the proxy to end the stream",
            timeout_s=10,
        )


async def test_http2_resets_only_the_stream_that_was_cut(ingress: LocalIngress) -> None:
    if require_haproxy().version < (2, 6):
        missing("HAProxy 2.6; older ones offer HTTP/2 only for gRPC")
    async with replica() as port:
        ingress.serve("files", port)
        await ingress.apply(route("x.test", service="files"))
        urls = (f"{ingress.url}/large/close", f"{ingress.url}/large/complete")
        frames = await output("nghttp", "-nv", "--no-dep", "-H", ":authority: x.test", *urls)
    assert "recv RST_STREAM frame <length=4, flags=0x00, stream_id=1>" in frames
    assert "recv RST_STREAM frame <length=4, flags=0x00, stream_id=3>" not in frames
    assert "recv (stream_id=3) digest: x" in frames


async def test_a_grpc_stream_fails_when_its_replica_stops(ingress: LocalIngress) -> None:
    options = [("grpc.default_authority", "x.test"), ("grpc.enable_http_proxy", 0)]
    own = certificate("x.test")
    credentials = grpc.ssl_channel_credentials(own.chain_pem.encode())
    async with grpc.aio.secure_channel(f"127.0.0.1:{ingress.https_port}", credentials, options) as channel:
        async with grpc_echo() as port:
            ingress.serve("rpc", port)
            await ingress.apply(route("x.test", service="rpc", protocol="h2c"), certificates=[own])
            stream = channel.stream_stream("/echo.Echo/Stream")()
            await stream.write(b"one")
            assert await stream.read() == b"one"
        assert await stream.code() is not grpc.StatusCode.OK


async def test_without_lua_filters_only_hosts_with_grpc_offer_http2(tmp_path: Path, replicas: dict[str, int]) -> None:
    old = tmp_path / "haproxy"
    old.write_text(f'#!/bin/sh\n[ "$1" = -v ] && echo "version 2.4.24" && exit\nexec {require_haproxy().path} "$@"\n')
    old.chmod(0o755)
    async with local_ingress(tmp_path, program=str(old)) as ingress:
        ingress.serve("a", replicas["a"])
        routes = route("web.test"), route("rpc.test"), route("rpc.test", "/echo.Echo", protocol="h2c")
        await ingress.apply(*routes, certificates=[certificate("web.test", "rpc.test")])
        for host, version in (("web.test", "1.1"), ("rpc.test", "2")):
            assert await curl(f"https://{host}/", "--http2", ingress.https_port, "%{http_version}") == version
