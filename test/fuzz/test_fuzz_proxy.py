"""Fuzzes the proxy: any request is parsed or refused, and none is admitted without a password."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, cast

from hypothesis import example, given, settings
from hypothesis import strategies as st

from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.agent.proxy import protocol
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.errors import CloudlessError

WEB = CatalogueService(
    "a", "web", "10.192.0.1", (ServicePort("", 80, "80"),), endpoints=(ServiceEndpoint("r", "n", ports=(80,)),)
)
SERVICES = {WEB.key: WEB}
PARTS = st.sampled_from(
    [
        b"CONNECT ",
        b"GET ",
        b"http://",
        b"web",
        b"web.a.svc.cloudless",
        b":80",
        b":x",
        b"[::1]",
        b"@",
        b"/a?b",
        b" HTTP/1.1",
        b"\r\n",
        b"\r\n\r\n",
        b"Proxy-Authorization: Basic eDp5",
        b"Proxy-Authorization: ",
        b": ",
        b"\0",
        b"\xff",
        b"%",
        b"#",
    ]
)
GREETING = b"\x05\x01\x02\x01\x01x\x01y"  # a SOCKS 5 login with user x and password y
REQUESTS = st.lists(PARTS, max_size=12).map(b"".join) | st.binary(max_size=40).map(GREETING.__add__)


class Answers:
    def write(self, data: bytes) -> None:
        """Discards the output."""


def heard(data: bytes, *, admitted: bool) -> protocol.Request | None:
    async def listen() -> protocol.Request | None:
        reader = asyncio.StreamReader(limit=protocol.HEAD_BYTES_MAX)
        reader.feed_data(data)
        reader.feed_eof()
        try:
            return await protocol.listen(reader, cast(Any, Answers()), lambda name, password: admitted)
        except (protocol.Refused, EOFError):
            return None

    return asyncio.run(listen())


@settings(deadline=None)
@given(st.binary(max_size=80) | REQUESTS)
@example(GREETING + b"\x05\x01\x00\x03\x03web\x00\x50")
@example(b"GET http://web/ HTTP/1.1\r\nProxy-Authorization: Basic eDp5\r\n\r\n")
def test_a_request_is_understood_or_refused(data: bytes) -> None:
    assert heard(data, admitted=False) is None
    request = heard(data, admitted=True)
    if request is None:
        return
    assert request.host
    _, *fields = request.first.split(b"\r\n\r\n")[0].lower().split(b"\r\n")
    assert not any(field.startswith(b"proxy-authorization") for field in fields)
    with contextlib.suppress(CloudlessError):
        ServiceRouter(SERVICES, lambda _: 0).find("a", request.host, request.port)


def test_unterminated_request_head_is_refused() -> None:
    assert heard(b"GET " + b"a" * (2 * protocol.HEAD_BYTES_MAX), admitted=True) is None
