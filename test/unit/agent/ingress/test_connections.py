"""The real HAProxy behind other proxies, and before replicas that speak TLS or keep sessions."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.echo_server import http_echo
from cloudless.testing.network.ingress_node import LocalIngress, ask, local_ingress, output, routes_from, site
from cloudless.testing.waiting import eventually

PROXIES = ("127.0.0.1", "10.0.0.0/8")


async def curl(url: str, port: int, *options: str) -> str:
    return await output("curl", "-sf", "--connect-to", f"::127.0.0.1:{port}", *options, url)


@contextlib.asynccontextmanager
async def tls_replica(ingress: LocalIngress, directory: Path, name: str) -> AsyncIterator[Path]:
    """Serves `a`, and yields the file of its certificate."""
    for file, data in self_signed(name).items():
        (directory / file).write_bytes(data)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    async with http_echo("tls", tls=context) as port:
        ingress.serve("a", port)
        yield directory / "tls.crt"


@pytest.mark.parametrize("by_node", [False, True])
async def test_a_trusted_proxy_names_the_client_and_the_scheme(
    tmp_path: Path, replicas: dict[str, int], client: aiohttp.ClientSession, by_node: bool
) -> None:
    async with local_ingress(tmp_path, trusted_proxies=PROXIES if by_node else ()) as ingress:
        ingress.serve("a", replicas["a"])
        spec = site("x.test", redirectToHttps=True, denyFrom=["192.0.2.66"], trustedProxies=[] if by_node else PROXIES)
        await ingress.apply(*routes_from(spec, site("y.test", redirectToHttps=True)))
        for address, *lines in (
            ("192.0.2.1", "192.0.2.1"),
            ("192.0.2.1", "198.51.100.1, 192.0.2.1:4711,10.0.0.1"),
            ("192.0.2.1", "198.51.100.1", "::ffff:192.0.2.1", "10.0.0.1"),
            ("2002:a00:1::1", "198.51.100.1, [2002:a00:1::1]:80"),
            ("2001:db8::1", "2001:db8::1"),
            ("10.0.0.2", "10.0.0.2"),
            ("0.0.0.0", "198.51.100.1, unknown"),
            ("127.0.0.1",),
        ):
            sent = [("Host", "x.test"), ("X-Forwarded-Proto", "https"), *(("X-Forwarded-For", each) for each in lines)]
            async with client.get(ingress.url, headers=sent, allow_redirects=False) as answer:  # on one connection
                seen = (await answer.json())["headers"]
            assert (seen["x-real-ip"], seen["x-forwarded-for"]) == (address, ", ".join([*lines, "127.0.0.1"]))
            assert (seen["x-forwarded-proto"], seen["x-forwarded-port"]) == ("https", "443")
        assert (await ask(ingress.port, "x.test", "/", "X-Forwarded-For: 192.0.2.66")).status == 403
        assert (await ask(ingress.port, "x.test", "/", "X-Forwarded-Proto: http")).status == 308
        assert (await ask(ingress.port, "y.test", "/", "X-Forwarded-Proto: https")).status == (200 if by_node else 308)
        untrusted = ("--interface", "127.0.0.2", "-H", "X-Forwarded-Proto: https", "-w", "%{http_code}")
        assert await curl("http://x.test", ingress.port, *untrusted) == "308"


async def test_the_proxy_protocol_is_taken_only_from_its_networks(tmp_path: Path, replicas: dict[str, int]) -> None:
    async with local_ingress(tmp_path, proxy_protocol_from=("127.0.0.1",)) as ingress:
        ingress.serve("a", replicas["a"])
        for more in ((), (site("z.test", rule={"protocol": "passthrough"}),)):
            await ingress.apply(*routes_from(site("x.test"), site("y.test", redirectToHttps=True), *more))
            answer = await ask(ingress.port, "x.test", method="PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\nGET")
            assert answer.echo["headers"]["x-real-ip"] == "192.0.2.1"
            assert await curl("https://y.test", ingress.https_port, "-k", "--haproxy-protocol")
            assert await curl("http://x.test", ingress.port, "--interface", "127.0.0.2")
            assert not await curl("http://x.test", ingress.port, "--interface", "127.0.0.2", "--haproxy-protocol")


async def test_a_redirect_leads_to_a_handshake_also_without_a_certificate(ingress: LocalIngress) -> None:
    routes = routes_from(site("x.test", redirectToHttps=True), site("y.test", {"redirect": {"scheme": "https"}}))
    await ingress.apply(*routes)
    for host in ("x.test", "y.test"):
        body = await output("curl", "-skL", "--connect-to", "::127.0.0.1:", f"http://{host}:{ingress.port}")
        assert json.loads(body)["headers"]["x-forwarded-proto"] == "https"
    pid = ingress.pid
    await ingress.apply(*routes)
    assert ingress.pid == pid


@pytest.mark.slow
async def test_https_replicas_are_verified(ingress: LocalIngress, tmp_path: Path) -> None:
    async with tls_replica(ingress, tmp_path, "x.test") as file:
        ca, other = file.read_text(), self_signed("x.test")["tls.crt"].decode()
        cases = {
            "x.test": ({"ca": ca}, 200),
            "named.test": ({"ca": ca, "serverName": "x.test"}, 200),
            "skipped.test": ({"insecureSkipVerify": True}, 200),
            "misnamed.test": ({"ca": ca}, 503),
            "other.test": ({"ca": other, "serverName": "x.test"}, 503),
            "system.test": ({"serverName": "x.test"}, 503),
        }
        specs = (site(host, rule={"protocol": "https"}, backendTls=tls) for host, (tls, _) in cases.items())
        await ingress.apply(*routes_from(*specs))
        assert not ingress.report.rejected
        answers = await asyncio.gather(*(ask(ingress.port, host) for host in cases))
        assert [each.status for each in answers] == [status for _, status in cases.values()]


async def test_passthrough_by_name_beside_decrypted_hosts(ingress: LocalIngress, tmp_path: Path) -> None:
    through = {"protocol": "passthrough"}
    async with tls_replica(ingress, tmp_path, "*.x.test") as ca:
        await ingress.apply(
            *routes_from(
                site("*.x.test", rule=through),
                site("far.x.test", rule=through, allowFrom=["192.0.2.0/24"]),
                site("own.x.test", rule={"service": "b"}, redirectToHttps=True),
                site("both.x.test", rule=through),
                site("both.x.test", rule={"path": "/admin"}, allowFrom=["192.0.2.0/24"]),
            )
        )
        echo = json.loads(await curl("https://a.x.test", ingress.https_port, "--cacert", str(ca)))
        assert (echo["name"], "x-real-ip" in echo["headers"]) == ("tls", False)
        echo = json.loads(await curl("https://own.x.test", ingress.https_port, "-k", "--interface", "127.0.0.2"))
        assert (echo["name"], echo["headers"]["x-real-ip"]) == ("b", "127.0.0.2")
        for refused in ("https://far.x.test", "https://both.x.test/admin"):
            assert not await curl(refused, ingress.https_port, "-k")
        assert ["bypass" in each.message for each in ingress.report.rejected] == [True]
        assert (await ask(ingress.port, "a.x.test")).status == 404


async def test_a_cookie_keeps_its_replica_until_that_leaves(ingress: LocalIngress, replicas: dict[str, int]) -> None:
    spec = site("x.test", stickyCookie={"name": "s", "httpOnly": True, "sameSite": "lax", "maxAge": "1h"})
    await ingress.apply(*routes_from(spec))
    ingress.serve("a", replicas["a"], replicas["b"])
    first = await eventually(lambda: ask(ingress.port, "x.test"), lambda answer: answer.echo["name"] == "b")
    cookie, *attributes = first.headers["set-cookie"].split("; ")
    assert {*attributes} == {"path=/", "HttpOnly", "SameSite=Lax", "Max-Age=3600"}
    for more in ((), (site("reload.test"),)):
        await ingress.apply(*routes_from(spec, *more))
        assert {(await ask(ingress.port, "x.test", "/", f"Cookie: {cookie}")).echo["name"] for _ in range(4)} == {"b"}
    ingress.serve("a", replicas["a"])
    moved = await eventually(
        lambda: ask(ingress.port, "x.test", "/", f"Cookie: {cookie}"), lambda answer: answer.echo["name"] == "a"
    )
    assert not moved.headers["set-cookie"].startswith(cookie)


async def test_without_a_timeout_a_request_ends_when_its_client_leaves(ingress: LocalIngress) -> None:
    accepted: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            if (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /asked "):
                return await accepted.put((reader, writer))
        return writer.close()  # one of the ingress's checks

    async with asyncio.timeout(60), await asyncio.start_server(accept, "127.0.0.1") as server:
        ingress.serve("a", server.sockets[0].getsockname()[1])
        await ingress.apply(*routes_from(site("x.test", timeout="none"), site("y.test", rule={"service": "b"})))
        asking = asyncio.create_task(ask(ingress.port, "x.test", "/asked"))
        reader, writer = await accepted.get()
        with contextlib.closing(writer), contextlib.suppress(ConnectionResetError):
            asking.cancel()
            assert await reader.read() == b""
        reader, writer = await asyncio.open_connection("127.0.0.1", ingress.port)
        with contextlib.closing(writer):  # other routes still answer a client that has only stopped sending
            writer.write(b"GET / HTTP/1.1\r\nHost: y.test\r\n\r\n")
            writer.write_eof()
            assert b" 200 " in await reader.readline()
