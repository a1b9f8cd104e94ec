"""Sends one HTTP request, follows its redirects, and reads a bounded response.

It uses httpx's transport without its client, which would keep cookies from one task for the next.
"""

import base64
import contextlib
import re
import ssl
import time
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz
from typing import Any, Final, Self

import certifi
import httpx

from cloudless import __version__
from cloudless.builtin_worker.task import INVALID_REQUEST, Failed, Task
from cloudless.host.tls_clients import client_context
from cloudless.workflow.engine.ai.inference import as_text

REDIRECTS_MAX: Final = 5
CONNECT_TIMEOUT_S: Final = 15.0
RETRY_AFTER_MS_MAX: Final = 3_600_000
JSON: Final = "application/json"

_REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
# Any other header that the author sets may be a credential.
_FOR_ANY_ORIGIN: Final = frozenset({"accept", "accept-encoding", "content-type", "idempotency-key", "user-agent"})
_FRAMING: Final = frozenset({"connection", "content-length", "host", "te", "trailer", "transfer-encoding", "upgrade"})
_NAME: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_CONTROL: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    headers: httpx.Headers
    body: bytes
    complete: bool  # False: the body exceeded the limit and is truncated
    charset: str

    @property
    def ok(self) -> bool:
        return 200 <= self.status < 300

    @property
    def transient(self) -> bool:
        """Returns whether the same request may succeed later (RFC 9110, section 15)."""
        return self.status in (408, 425, 429) or (self.status >= 500 and self.status not in (501, 505))

    @property
    def text(self) -> str:
        """Decodes the body with its charset or else UTF-8, and replaces invalid bytes."""
        try:
            return self.body.decode(self.charset, "replace")
        except LookupError, ValueError:
            return self.body.decode("utf-8", "replace")

    def failure(self, who: str, *, code: str = "", detail: str = "") -> Failed:
        """Returns the `Failed` error for this status, with its permanence and Retry-After delay."""
        message = f"{who} answered {self.status} {httpx.codes.get_reason_phrase(self.status)}".rstrip()
        return Failed(
            code or f"Http{self.status}",
            f"{message}: {detail}" if detail else message,
            permanent=not self.transient,
            delay_ms=retry_after_ms(self.headers.get("retry-after", ""), now_s=time.time()),
        )


def retry_after_ms(value: str, *, now_s: float) -> int:
    """Converts a Retry-After header in seconds or as a date to ms; 0 for anything else."""
    seconds = 0.0
    with contextlib.suppress(ValueError, OverflowError):
        if value.isdigit():
            seconds = int(value)
        elif (date := parsedate_tz(value)) is not None:
            seconds = mktime_tz(date) - now_s
    return int(max(0, min(seconds * 1000, RETRY_AFTER_MS_MAX)))


def headers_of(task: Task, settings: Mapping[str, Any]) -> dict[str, str]:
    """Returns the author's `headers`, those from secrets, and the step key, by their names in lower case."""
    given = {name: as_text(value) for name, value in (settings.get("headers") or {}).items()}
    for purpose, value in task.secrets.items():
        if (name := purpose.removeprefix("header:")) != purpose:
            given[name] = (settings.get("secretPrefixes") or {}).get(name, "") + value
    if "apiKey" in task.secrets:
        given["authorization"] = f"Bearer {task.secrets['apiKey']}"
    return {"idempotency-key": task.key} | {name.lower(): value for name, value in given.items()}


class OutboundClient:
    """Holds the connections to servers. It trusts the CAs of certifi, and those of `SSL_CERT_FILE` or the system."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        """Creates the HTTP transport, which ignores proxy variables and by default trusts certifi's CAs."""
        if tls is None:
            tls = client_context()
            tls.load_verify_locations(certifi.where())
        self.tls = tls
        self._transport = httpx.AsyncHTTPTransport(verify=tls, trust_env=False)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._transport.aclose()

    async def send(
        self, method: str, url: Any, headers: Mapping[str, str], body: bytes | None, *, limit_bytes: int, who: str = ""
    ) -> Response:
        """Sends a request and follows its redirects. `who` names the server in errors, instead of its host. The caller
        bounds the time. Raises Failed."""
        target = parse_url(url)
        headers = {"user-agent": f"cloudless/{__version__}", "accept-encoding": "gzip"} | _checked(headers)
        if target.userinfo:
            basic = base64.b64encode(f"{target.username}:{target.password}".encode()).decode()
            headers.setdefault("authorization", f"Basic {basic}")
        for _ in range(REDIRECTS_MAX + 1):
            answer = await self._once(method, target, headers, body, limit_bytes, who or target.netloc.decode())
            if answer.status not in _REDIRECTS or "location" not in answer.headers:
                return answer
            before, target = target, parse_url(answer.headers["location"], base=target)
            if (before.scheme, target.scheme) == ("https", "http"):
                raise Failed("BadRedirect", "the server redirects from https to http", permanent=True)
            if (before.scheme, before.host, before.port) != (target.scheme, target.host, target.port):
                headers = {name: value for name, value in headers.items() if name in _FOR_ANY_ORIGIN}
            if (answer.status == 303 and method != "HEAD") or (answer.status in (301, 302) and method == "POST"):
                if answer.status != 303:  # a browser would send GET, and the step would succeed without its effect
                    message = f"the server redirects POST with status {answer.status}; use the final URL"
                    raise Failed("BadRedirect", message, permanent=True)
                method, body = "GET", None
                headers.pop("content-type", None)
        raise Failed("BadRedirect", f"the server redirects more than {REDIRECTS_MAX} times", permanent=True)

    async def _once(
        self, method: str, url: httpx.URL, headers: Mapping[str, str], body: bytes | None, limit_bytes: int, who: str
    ) -> Response:
        """Sends one request without following redirects, and reads at most `limit_bytes` of the response."""
        request = httpx.Request(
            method,
            url,
            headers=[(name.encode(), value.encode()) for name, value in headers.items()],
            content=body,
            extensions={"timeout": {"connect": CONNECT_TIMEOUT_S}},
        )
        try:
            response = await self._transport.handle_async_request(request)
            async with contextlib.aclosing(response):
                data, complete = await _read(response, limit_bytes)
        except (httpx.TransportError, OSError) as error:
            raise Failed("ConnectionFailed", f"the request to {who} failed: {cause_of(error)}") from None
        except zlib.error:
            raise Failed("InvalidResponse", f"{who} sent a damaged compressed body") from None
        return Response(response.status_code, response.headers, data, complete, response.charset_encoding or "utf-8")


def parse_url(text: Any, *, base: httpx.URL | None = None) -> httpx.URL:
    """Parses an http or https URL. Raises Failed, which does not quote the URL: it may be a secret."""
    with contextlib.suppress(httpx.InvalidURL, ValueError, TypeError):
        url = httpx.URL(text) if base is None else base.join(text)
        if url.scheme in ("http", "https") and url.host and 0 < (url.port or 80) < 65536:
            return url
    code, what = (INVALID_REQUEST, "the URL") if base is None else ("BadRedirect", "the target of a redirect")
    raise Failed(code, f"{what} is not a valid http:// or https:// URL", permanent=True)


def cause_of(error: BaseException) -> str:
    """Describes why a connection failed, without the peer's data, which the libraries' messages quote."""
    deepest = error
    while (below := deepest.__cause__ or deepest.__context__) is not None and not isinstance(deepest, ssl.SSLError):
        deepest = below.exceptions[0] if isinstance(below, ExceptionGroup) else below
    if isinstance(deepest, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted ({deepest.verify_message})"
    if isinstance(deepest, ssl.SSLError):
        return f"TLS failed ({deepest.reason})"
    if isinstance(deepest, ConnectionRefusedError):
        return "the connection was refused, by the server or by a network policy"
    if isinstance(error, httpx.TimeoutException | TimeoutError):
        return "the connection timed out"
    if isinstance(deepest, OSError) and deepest.strerror:
        return deepest.strerror
    return "the connection ended without a valid response"


def _checked(headers: Mapping[str, str]) -> dict[str, str]:
    """Returns the headers with their values stripped. Raises Failed for a forbidden name or a control character."""
    for name, value in headers.items():
        if not _NAME.fullmatch(name) or name in _FRAMING:
            raise Failed(INVALID_REQUEST, f"a step cannot set the header {name[:60]!r}", permanent=True)
        if _CONTROL.search(value):
            raise Failed(INVALID_REQUEST, f"header {name} has a line break or a control character", permanent=True)
    return {name: value.strip(" \t") for name, value in headers.items()}


async def _read(response: httpx.Response, limit_bytes: int) -> tuple[bytes, bool]:
    """Returns the body up to the limit, and whether it is complete. It inflates no more than that, unlike httpx's
    decoder."""
    inflater = zlib.decompressobj(31) if response.headers.get("content-encoding", "").lower() == "gzip" else None
    data, received = bytearray(), 0
    async for chunk in response.aiter_raw():
        received += len(chunk)
        data += chunk if inflater is None else inflater.decompress(chunk, limit_bytes + 1 - len(data))
        if max(len(data), received) > limit_bytes:
            return bytes(data[:limit_bytes]), False
    if inflater is not None and received and not inflater.eof:
        raise zlib.error
    return bytes(data), True
