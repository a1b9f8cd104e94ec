"""The `http` step against real servers on loopback."""

from __future__ import annotations

import base64
import gzip
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from cloudless.builtin_worker.exchange import OutboundClient, retry_after_ms
from cloudless.builtin_worker.task import Failed, Task
from cloudless.builtin_worker.worker import outcome
from cloudless.testing.network.web_server import Reply, WebServer, web_server

SECRET = "s3cr3t/+value"


@pytest.fixture
def web() -> Iterator[WebServer]:
    with web_server() as running:
        yield running


async def do(url: Any, *, secrets: dict[str, str] | None = None, timeout_s: float = 0, **fields: Any) -> Any:
    task = Task({"url": url, **fields}, "uid/step/1", secrets=secrets or {})
    async with OutboundClient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)) as outside:
        result = await outcome("http", task, outside, timeout_s)
    assert SECRET not in json.dumps(task.info)
    return result if isinstance(result, Failed) else json.loads(result)


@pytest.mark.parametrize(
    ("fields", "method", "content_type", "body"),
    [
        ({}, "GET", None, b""),
        ({"body": {"é": [1]}}, "POST", "application/json", '{"é":[1]}'.encode()),
        ({"body": "a,b", "method": "PUT"}, "PUT", "text/plain; charset=utf-8", b"a,b"),
        (
            {"body": '", "admin": "', "headers": {"Content-Type": "application/json"}},
            "POST",
            "application/json",
            rb'"\", \"admin\": \""',
        ),
    ],
)
async def test_a_request_has_its_body_and_the_step_key(
    web: WebServer, fields: dict[str, Any], method: str, content_type: str | None, body: bytes
) -> None:
    await do(f"{web.url}/a%2Fb?q=%26", **fields)
    (sent,) = web.requests
    assert (sent.method, sent.target, sent.body) == (method, "/a%2Fb?q=%26", body)
    assert (sent.headers.get("content-type"), sent.headers["idempotency-key"]) == (content_type, "uid/step/1")


@pytest.mark.parametrize(
    ("reply", "body"),
    [
        (Reply(body={"a": 1}), {"a": 1}),
        (Reply(body=b"{broken", headers={"Content-Type": "application/json"}), "{broken"),
        (Reply(body=b"\xe9", headers={"Content-Type": "text/plain; charset=latin-1"}), "é"),
        (Reply(body=b"plain", headers={"Content-Type": "text/plain; charset=hex"}), "plain"),
        (Reply(body=gzip.compress(b"zipped"), headers={"Content-Encoding": "gzip"}), "zipped"),
        (Reply(204), None),
    ],
)
async def test_a_response_is_json_or_text(web: WebServer, reply: Reply, body: Any) -> None:
    web.routes["/"] = reply
    output = await do(web.url)
    assert (output["status"], output["body"]) == (reply.status, body)


async def test_only_transient_statuses_may_be_retried(web: WebServer) -> None:
    web.routes["/"] = lambda request: Reply(int(request.target[2:]), headers={"Retry-After": "7"})
    failures = {status: await do(f"{web.url}/?{status}") for status in (400, 404, 408, 409, 429, 500, 501, 503)}
    assert [status for status, each in failures.items() if not each.permanent] == [408, 429, 500, 503]
    assert (failures[429].code, failures[429].delay_ms) == ("Http429", 7000)
    assert (await do(f"{web.url}/?404", acceptStatus=[404]))["status"] == 404


@pytest.mark.parametrize(
    ("text", "delay_ms"),
    [
        ("Thu, 01 Jan 1970 00:02:00 GMT", 20_000),
        ("Thu, 01 Jan 1970 00:00:01 GMT", 0),
        ("9" * 400, 3_600_000),
        ("²", 0),
        ("-1", 0),
    ],
)
def test_retry_after_is_bounded(text: str, delay_ms: int) -> None:
    assert retry_after_ms(text, now_s=100) == delay_ms


async def test_credentials_are_not_sent_to_another_origin(web: WebServer) -> None:
    with web_server() as other:
        web.routes["/"] = Reply(307, headers={"Location": "/moved", "Set-Cookie": "session=1"})
        web.routes["/moved"] = Reply(307, headers={"Location": f"{other.url}/there"})
        await do(web.url, body={"a": 1}, headers={"X-Key": "k"}, secrets={"header:Authorization": SECRET})
    (same,), (foreign,) = web.to("/moved"), other.requests
    assert (same.headers["authorization"], same.headers["x-key"]) == (SECRET, "k")
    assert not {"authorization", "x-key", "cookie"} & set(foreign.headers)
    assert foreign.json == {"a": 1}


@pytest.mark.parametrize(("status", "location"), [(307, "/"), (302, "/other"), (307, "gopher://127.0.0.1/")])
async def test_a_redirect_that_would_lose_the_request_fails(web: WebServer, status: int, location: str) -> None:
    web.routes["/"] = Reply(status, headers={"Location": location})
    assert (await do(web.url, body=1)).code == "BadRedirect"
    assert not web.to("/other")


@pytest.mark.parametrize("headers", [{"X": "a\r\nY: b"}, {"Host": "other"}, {"a b": "c"}])
async def test_a_value_cannot_add_a_header(web: WebServer, headers: dict[str, str]) -> None:
    assert (await do(web.url, headers=headers)).code == "InvalidRequest"
    assert not web.requests


@pytest.mark.parametrize("url", ["", "nothing", "http://", 5, None, {"a": 1}])
async def test_an_expression_may_give_no_url(url: Any) -> None:
    assert (await do(url)).code == "InvalidRequest"


async def test_an_echoed_secret_is_redacted(web: WebServer) -> None:
    echo = {SECRET: [f"x{SECRET}y", base64.b64encode(SECRET.encode()).decode(), "s3cr3t%2F%2Bvalue"]}
    web.routes |= {"/": Reply(body=echo, headers={"X-Echo": SECRET, "Set-Cookie": "a=b"}), "/no": Reply(400, echo)}
    output = await do(web.url, secrets={"header:X-Key": SECRET})
    assert output["body"] == {"[redacted]": ["x[redacted]y", "[redacted]==", "[redacted]"]}
    assert (output["headers"]["x-echo"], "set-cookie" in output["headers"]) == ("[redacted]", False)
    assert (await do(f"{web.url}/no", secrets={"header:X-Key": SECRET})).code == "Http400"


@pytest.mark.parametrize("zipped", [False, True])
async def test_a_large_response_is_an_incident(web: WebServer, zipped: bool) -> None:
    data = b"x" * 2**21
    web.routes["/"] = (
        Reply(body=gzip.compress(data), headers={"Content-Encoding": "gzip"}) if zipped else Reply(body=data)
    )
    failure = await do(web.url)
    assert (failure.code, failure.incident) == ("ValueTooLarge", True)


async def test_a_silent_or_absent_server_fails_the_attempt(web: WebServer, unused_tcp_port: int) -> None:
    release = threading.Event()
    web.routes["/"] = lambda _: (release.wait(), Reply())[1]
    silent = await do(web.url, timeout_s=0.05)
    release.set()
    absent = await do(f"http://127.0.0.1:{unused_tcp_port}/")
    assert [(each.code, each.permanent) for each in (silent, absent)] == [
        ("Timeout", False),
        ("ConnectionFailed", False),
    ]
    assert "refused" in absent.message
