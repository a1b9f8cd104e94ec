"""Speaks to the console's server as its pages do, without a browser."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from cloudless.console.sessions import CSRF_HEADER


class ConsoleClient:
    def __init__(self, http: aiohttp.ClientSession, origin: str) -> None:
        self.http, self.origin = http, origin
        self.cookie = self.csrf_token = ""
        self.set_cookie = ""  # the header of the login's answer

    async def log_in(self, *, headers: dict[str, str] | None = None, **credential: str) -> None:
        """Tries again while there is no leader."""
        for _ in range(90):
            async with self.request("POST", "/console/login", json=credential, headers=headers) as answer:
                body = await answer.json()
            if answer.status not in (503, 504):
                break
            await asyncio.sleep(1)
        assert answer.status == 200, body
        self.csrf_token, self.set_cookie = body["csrfToken"], answer.headers["Set-Cookie"]
        self.cookie = self.set_cookie.partition(";")[0]

    def request(self, verb: str, path: str, *, headers: dict[str, str] | None = None, **options: Any) -> Any:
        usual = {"Origin": self.origin, "Cookie": self.cookie, CSRF_HEADER: self.csrf_token}
        return self.http.request(verb, self.origin + path, headers={**usual, **(headers or {})}, **options)

    async def json(self, verb: str, path: str, body: Any = None, *, status: int = 200, **options: Any) -> Any:
        """The answer, or the error in it."""
        async with self.request(verb, path, json=body, **options) as answer:
            assert answer.status == status, await answer.text()
            value = await answer.json()
        return value["error"] if status >= 400 else value

    @asynccontextmanager
    async def socket(self, path: str, *, origin: str = "", **hello: Any) -> AsyncIterator[Any]:
        headers = {"Origin": origin or self.origin, "Cookie": self.cookie}
        async with self.http.ws_connect(self.origin + path, headers=headers) as socket:
            await socket.send_json({"csrfToken": self.csrf_token, **hello})
            yield socket


@asynccontextmanager
async def console_client(origin: str, *, tls: Any = True) -> AsyncIterator[ConsoleClient]:
    connector, timeout = aiohttp.TCPConnector(ssl=tls), aiohttp.ClientTimeout(total=120)
    async with aiohttp.ClientSession(connector=connector, timeout=timeout, cookie_jar=aiohttp.DummyCookieJar()) as http:
        yield ConsoleClient(http, origin)


def pasted(text: str | None = None, files: Mapping[str, str | None] | None = None, **fields: Any) -> dict[str, Any]:
    """The body of a plan or an apply. `text` is compose.yaml."""
    given = {**({} if text is None else {"compose.yaml": text}), **(files or {})}
    return {
        "files": {name: each and base64.b64encode(each.encode()).decode() for name, each in given.items()},
        **fields,
    }
