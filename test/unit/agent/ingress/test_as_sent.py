"""Unusual requests reach the replica unchanged, but never a protected path."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import posixpath
import random
import re
from collections.abc import AsyncIterator
from urllib.parse import unquote, urlsplit

import pytest

from cloudless.testing.network.ingress_node import LocalIngress, ask, output, routes_from, site
from cloudless.testing.soak import repetitions

ELSEWHERE = ["192.0.2.0/24"]
INSIDE = ("/b/a//b", "/b/%7Ea%41%2f", "/b/a;b\\c//", "/b/é?q=ü|{x}&r=5%", "/b/a%20b?", "/b/%20" + "a" * 60_000)
OUTSIDE = ("//a", "/a/../b", "/a/./b", "/a%2F..%2Fb", "/a/%2e%2e/b", "/a%00", "/..;/a")


@pytest.fixture
async def mirror(ingress: LocalIngress) -> AsyncIterator[LocalIngress]:
    """Its service `a` answers with the head of the request, unparsed."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + await reader.readuntil(b"\r\n\r\n"))

    async with await asyncio.start_server(answer, "127.0.0.1", limit=2**20) as server:
        ingress.serve("a", server.sockets[0].getsockname()[1])
        yield ingress


async def received(ingress: LocalIngress, host: str, target: str) -> str | None:
    answer = await ask(ingress.port, host, target)
    return answer.body.split()[1].decode() if answer.status == 200 else None


async def test_targets_and_large_headers_arrive_as_sent(mirror: LocalIngress) -> None:
    admin = site("sibling", rule={"path": "/admin"}, allowFrom=ELSEWHERE)
    specs = site("open"), site("lan", allowFrom=["127.0.0.1"]), site("part", rule={"path": "/b"}), site("sibling")
    await mirror.apply(*routes_from(*specs, admin))
    for hosts, targets in ((("open", "lan"), INSIDE + OUTSIDE), (("part", "sibling"), INSIDE)):
        for host, target in itertools.product(hosts, targets):
            assert await received(mirror, host, target) == target, (host, target[:50])
    assert await received(mirror, "sibling", "/admin/" + "a" * 60_000) is None
    for headers in ([f"cookie: {'a' * 65_000}"], [f"x-{number}: {'a' * 100}" for number in range(450)]):
        assert "\r\n".join(headers).encode() in (await ask(mirror.port, "open", "/", *headers)).body


async def test_http2_has_the_same_limits(mirror: LocalIngress) -> None:
    await mirror.apply(*routes_from(site("open", redirectToHttps=True)))
    cookie, target = f"cookie: {'a' * 50_000}", "/a//b?q=ü"
    curl = ("curl", "-sk", "--http2", "--connect-to", f"::127.0.0.1:{mirror.https_port}", "-H", cookie)
    for host in ("open", "Open:443"):
        head = await output(*curl, "-H", f"Host: {host}", "--request-target", target, "https://open")
        assert (head.split()[1], cookie in head) == (target, True)


async def test_malformed_requests_are_refused(mirror: LocalIngress) -> None:
    await mirror.apply(*routes_from(site("open")))
    for header in (
        "Transfer-Encoding : chunked",
        "A\r\nContent-Length: 5",
        "A\0: b",
        "é: b",
        ": b",
        "A\n: b",
        "A,B: c",
    ):
        assert (await ask(mirror.port, "open", "/", header)).status == 400, header
    for target in ("http://other/", "http://open:1@other/", "/a\x01", "/a#b", "http:///a", "a/b", "x:/a/open/"):
        assert await received(mirror, "open", target) is None, target
    assert await received(mirror, "open", "http://open/a")


def readings(target: str) -> set[str]:
    """The paths that servers may see, by taking any of these steps."""
    found = {target, urlsplit(target).path}
    for step in (
        lambda path: re.sub(";[^/]*", "", path),
        unquote,
        lambda path: path.replace("\\", "/"),
        lambda path: re.sub("/+", "/", path),
        posixpath.normpath,
    ):
        found |= {*map(step, found)}
    return found


@pytest.mark.slow
async def test_no_reading_of_a_forwarded_path_is_protected(mirror: LocalIngress) -> None:
    strip = {"rewrite": {"stripPrefixes": ["/app"]}}
    await mirror.apply(
        *routes_from(
            site("prefix"),
            site("prefix", rule={"path": "/admin"}, allowFrom=ELSEWHERE),
            site("regex"),
            site("regex", rule={"when": [{"type": "path", "regex": "^/admin(/.*)?$"}]}, allowFrom=ELSEWHERE),
            site("both", strip, rule={"path": "/app", "pathType": "StringPrefix"}),
            site(
                "both",
                strip,
                rule={"when": [{"type": "path", "regex": "^/app/admin"}], "priority": 1},
                allowFrom=ELSEWHERE,
            ),
            site("hole", rule={"path": "/app"}),
            site("hole", allowFrom=ELSEWHERE),
            site("strip", strip, rule={"path": "/app", "pathType": "StringPrefix"}),
            site("strip", strip, rule={"path": "/app/admin"}, allowFrom=ELSEWHERE),
        )
    )
    separators = ("/", "/", "//", "%2F", "\\", "%5c", ";/", "")
    segments = ("..", ".", "%2e%2E", "app", "x", ";x", "")
    rng, served = random.Random(1), set()
    for _ in range(repetitions(2000)):
        parts = [*rng.choices(segments, k=rng.randrange(3)), rng.choice(("admin", "%61dmin", "admin/%0a/"))]
        tail = "".join(rng.choice(separators) + part for part in parts)
        for host, start in (("prefix", "/"), ("regex", "/"), ("hole", "/app"), ("strip", "/app"), ("both", "/app")):
            if (seen := await received(mirror, host, start + tail)) is not None:
                served.add(host)
                assert not any(re.match("/admin(/|$)", each) for each in readings(seen)), (host, start + tail, seen)
    assert len(served) == 5
