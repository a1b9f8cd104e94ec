"""The proxy on real sockets: both protocols, authentication, half-closed and slow connections, limits, and shutdown."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.agent.proxy import server
from cloudless.agent.proxy.dialer import Dialer
from cloudless.agent.proxy.server import ServiceProxy
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.errors import Unavailable

Talk = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
HOMES = {"job-1": "shop", "job-2": "games"}


def no_relay():
    raise Unavailable("no coordinator is connected", reason="CoordinatorUnreachable")


@dataclasses.dataclass
class Running:
    proxy: ServiceProxy
    services: dict[tuple[str, str], CatalogueService]

    @property
    def port(self) -> int:
        return int(self.proxy.environment("x")["CLOUDLESS_PROXY"].rpartition(":")[2])

    def password(self, replica: str) -> str:
        return self.proxy.environment(replica)["CLOUDLESS_PROXY"].split("@")[0].rpartition(":")[2]

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port)

    def shown(self, replica: str) -> str:
        told = base64.b64encode(f"{replica}:{self.password(replica)}".encode()).decode()
        return f"Proxy-Authorization: Basic {told}\r\n"

    async def tunnel(self, name: str, replica: str = "job-1") -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await self.connect()
        writer.write(f"CONNECT {name} HTTP/1.1\r\nHost: {name}\r\n{self.shown(replica)}\r\n".encode())
        return reader, writer


@contextlib.asynccontextmanager
async def running(path: Path, talk: Talk, *, meshed: bool = True) -> AsyncIterator[Running]:
    """A proxy on a node whose service `web` of `shop` is answered by `talk`."""
    serving = await asyncio.start_server(talk, "127.0.0.1", 0)
    port = serving.sockets[0].getsockname()[1]
    endpoint = ServiceEndpoint("web-a", "n2", address="127.0.0.1", ports=(port,))
    web = CatalogueService("shop", "web", "10.192.0.1", (ServicePort("", 80, "8080"),), endpoints=(endpoint,))
    services = {web.key: web}
    proxy = ServiceProxy(path / "proxy")
    proxy.open()
    dialer = Dialer("n1", meshed=lambda: meshed, is_inside=lambda each: str(each).startswith("10.160."), relay=no_relay)
    task = asyncio.create_task(
        proxy.serve(home=lambda each: HOMES.get(each, ""), reach=ServiceRouter(services, lambda _: 0), dialer=dialer)
    )
    try:
        yield Running(proxy, services)
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        proxy.close()
        serving.close()


async def echo_to_the_end(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Replies only after the client has closed its sending direction."""
    writer.write(b"got " + await reader.read())
    writer.close()


async def test_a_tunnel_supports_half_close(tmp_path: Path) -> None:
    async with running(tmp_path, echo_to_the_end) as node:
        reader, writer = await node.tunnel("web:80")
        assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 200 Connection established\r\n\r\n"
        writer.write(b"hello")
        writer.write_eof()
        assert await reader.read() == b"got hello"


async def test_a_plain_request_reaches_the_service_without_the_password(tmp_path: Path) -> None:
    heads: list[bytes] = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n" + await reader.readexactly(4))
        writer.close()

    async with running(tmp_path, answer) as node:
        reader, writer = await node.connect()
        fields = f"Host: web\r\nProxy-Connection: keep-alive\r\nContent-Length: 4\r\n{node.shown('job-1')}"
        writer.write(f"POST http://web/a?b=c HTTP/1.1\r\n{fields}\r\nbody".encode())
        assert (await reader.read()).endswith(b"\r\n\r\nbody")
    assert heads == [b"POST /a?b=c HTTP/1.1\r\nHost: web\r\nContent-Length: 4\r\nConnection: close\r\n\r\n"]


async def test_socks_request_with_a_name_that_the_proxy_resolves(tmp_path: Path) -> None:
    async with running(tmp_path, echo_to_the_end) as node:

        async def ask(replica: str, password: str, name: bytes) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
            reader, writer = await node.connect()
            writer.write(b"\x05\x02\x00\x02")
            assert await reader.readexactly(2) == b"\x05\x02"
            writer.write(bytes([1, len(replica), *replica.encode(), len(password), *password.encode()]))
            writer.write(bytes([5, 1, 0, 3, len(name), *name, 0, 80]))
            return reader, writer

        reader, writer = await ask("job-1", node.password("job-1"), b"web")
        assert await reader.readexactly(12) == b"\x01\x00\x05\x00\x00\x01\x00\x00\x00\x00\x00\x00"
        writer.write(b"hi")
        writer.write_eof()
        assert await reader.read() == b"got hi"
        reader, _ = await ask("job-2", node.password("job-2"), b"web.shop")
        assert (await reader.read())[:4] == b"\x01\x00\x05\x02", "the SOCKS reply is 'connection not allowed'"
        reader, _ = await ask("job-1", "guess", b"web")
        assert await reader.read() == b"\x01\x01"
        reader, writer = await node.connect()
        writer.write(b"\x05\x01\x00")  # without a password
        assert await reader.read() == b"\x05\xff"


@pytest.mark.parametrize(
    ("request_line", "replica", "status"),
    [
        ("CONNECT web:80", "", b"407"),
        ("CONNECT web:80", "gone", b"407"),
        ("CONNECT web.shop:80", "job-2", b"403"),
        ("GET http://web.shop/", "job-2", b"403"),
        ("CONNECT web:81", "job-1", b"502"),
        ("CONNECT web", "job-1", b"400"),
        ("GET /", "job-1", b"400"),
        ("GET ftp://web/", "job-1", b"400"),
        ("GET http://web:x/", "job-1", b"400"),
        ("CONNECT localhost:22", "job-1", b"403"),
        ("CONNECT 127.0.0.1:22", "job-1", b"403"),
        ("CONNECT [::1]:22", "job-1", b"403"),
        ("CONNECT [::ffff:127.0.0.1]:22", "job-1", b"403"),
        ("CONNECT 169.254.169.254:80", "job-1", b"403"),
        ("CONNECT 10.160.1.7:8080", "job-1", b"403"),
    ],
)
async def test_refused_request_gets_the_matching_status(
    tmp_path: Path, request_line: str, replica: str, status: bytes
) -> None:
    async with running(tmp_path, echo_to_the_end) as node:
        reader, writer = await node.connect()
        shown = node.shown(replica) if replica else ""
        writer.write(f"{request_line} HTTP/1.1\r\nHost: web\r\n{shown}\r\n".encode())
        assert (await reader.read()).split(b" ")[1] == status


async def test_missing_route_and_coordinator_is_reported(tmp_path: Path) -> None:
    async with running(tmp_path, echo_to_the_end, meshed=False) as node:
        reader, _ = await node.tunnel("web:80")
        assert b"no coordinator is connected" in await reader.read()


async def test_slow_reader_applies_backpressure(tmp_path: Path) -> None:
    read_on = asyncio.Event()

    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_on.wait()
        size = 0
        while data := await reader.read(2**20):
            size += len(data)
        writer.write(str(size).encode())
        writer.close()

    async with running(tmp_path, slow) as node:
        reader, writer = await node.tunnel("web:80")
        await reader.readuntil(b"\r\n\r\n")
        sent = 0

        async def send() -> None:
            nonlocal sent
            for _ in range(64):
                writer.write(bytes(2**20))
                await writer.drain()
                sent += 2**20

        sending = asyncio.create_task(send())
        before = -1
        while before != sent:  # until the sender stalls
            before = sent
            await asyncio.sleep(0.2)
        assert sent < 32 * 2**20
        read_on.set()
        await sending
        writer.write_eof()
        assert await reader.read() == str(64 * 2**20).encode()


async def test_connections_per_replica_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "PER_REPLICA_MAX", 2)
    async with running(tmp_path, echo_to_the_end) as node:
        held = [await node.tunnel("web:80") for _ in range(2)]
        for reader, _ in held:
            await reader.readuntil(b"\r\n\r\n")
        reader, _ = await node.tunnel("web:80")
        assert b"502" in await reader.read()
        for reader, writer in held:
            writer.write_eof()
            assert await reader.read() == b"got "
        reader, _ = await node.tunnel("web:80")
        assert b"200" in await reader.readuntil(b"\r\n\r\n")


async def test_port_and_passwords_outlive_the_agent(tmp_path: Path) -> None:
    async with running(tmp_path, echo_to_the_end) as node:
        told = node.proxy.environment("job-1")
        reader, _ = await node.tunnel("web:80")
        await reader.readuntil(b"\r\n\r\n")
    with contextlib.suppress(ConnectionError):
        assert await reader.read() == b"", "open connections ended with the agent"
    async with running(tmp_path, echo_to_the_end) as node:
        assert node.proxy.environment("job-1") == told
    assert (tmp_path / "proxy").stat().st_mode & 0o777 == 0o600
    (tmp_path / "proxy").write_text("{")
    async with running(tmp_path, echo_to_the_end) as node:
        assert node.proxy.environment("job-1") != told


async def test_unresponsive_replica_is_skipped(tmp_path: Path) -> None:
    async with running(tmp_path, echo_to_the_end) as node:
        web = node.services["shop", "web"]
        gone = ServiceEndpoint("web-b", "n1", address="127.0.0.1", ports=(1,))
        node.services["shop", "web"] = dataclasses.replace(web, endpoints=(gone, *web.endpoints))
        for _ in range(4):
            reader, _ = await node.tunnel("web:80")
            assert b"200" in await reader.readuntil(b"\r\n\r\n")
