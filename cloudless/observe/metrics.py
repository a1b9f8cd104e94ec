"""Serves `/metrics` and `/healthz` over HTTP: unauthenticated (on loopback by default) or with access control.

It is built on asyncio streams, because two fixed GET paths do not need a web framework and the agent should stay small.
"""

import asyncio
import os
import socket
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from prometheus_client import REGISTRY, Info, disable_created_metrics
from prometheus_client.exposition import CONTENT_TYPE_LATEST, choose_encoder, generate_latest

from cloudless.build import version
from cloudless.config import MetricsConfig
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.observe import tracing

_REQUEST_LIMIT_BYTES = 8192
_REQUEST_TIMEOUT_S = 5.0
_REQUESTS_AT_ONCE = 32
_METRICS = b"/metrics"

BUILD_INFO = Info("cloudless_build", "Version of the running program.")


@dataclass(frozen=True, slots=True)
class Guard:
    """Holds the TLS access control. `refusal` returns why a client certificate (DER) is rejected, or "" to accept
    it."""

    context: ssl.SSLContext
    refusal: Callable[[bytes], str]


class MetricsServer:
    """Serves until closed. `address` is the real host and port (port 0 picks one)."""

    def __init__(self, server: asyncio.Server) -> None:
        self._server = server
        host, port = server.sockets[0].getsockname()[:2]
        self.address = f"{host}:{port}"

    async def close(self) -> None:
        self._server.close()
        await self._server.wait_closed()


async def _nothing() -> None:
    pass


async def serve(
    config: MetricsConfig,
    *,
    health: Callable[[], bool],
    prepare: Callable[[], Awaitable[None]] = _nothing,
    guard: Guard | None = None,
    open_listener: Callable[[str, int], socket.socket] | None = None,
) -> MetricsServer | None:
    """Starts the listener, or returns None if it is disabled. `health` answers liveness checks and must not block.
    `prepare` updates the metrics that are computed at scrape time. Without a `guard`, it serves plain HTTP without
    authentication. `open_listener` opens the socket, if it belongs in another network namespace.

    Raises InvalidArgument for a bad address, FailedPrecondition when the port is taken.
    """
    BUILD_INFO.info({"version": version()})
    disable_created_metrics()  # type: ignore[no-untyped-call]  # `_created` series are unused
    if not config.listen:
        return None
    host, separator, port = config.listen.rpartition(":")
    if not separator or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise InvalidArgument(f"metrics.listen {config.listen!r} is not HOST:PORT", reason="BadSetting")

    in_flight = 0

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answers one HTTP request and closes the connection, or aborts it if too many are in flight."""
        nonlocal in_flight
        if in_flight >= _REQUESTS_AT_ONCE:
            writer.transport.abort()
            return
        in_flight += 1
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S) as deadline:
                head = await reader.readuntil(b"\r\n\r\n")
                if guard is not None and (refusal := guard.refusal(_certificate(writer))):
                    status, kind, body = "403 Forbidden", "text/plain", f"{refusal}\n".encode()
                else:
                    if _path(head) == _METRICS:
                        deadline.reschedule(None)  # the timeout is for the peer; a slow server must still be scraped
                        await prepare()
                        deadline.reschedule(asyncio.get_running_loop().time() + _REQUEST_TIMEOUT_S)
                    status, kind, body = _answer(head, health)
                writer.write(
                    f"HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\n"
                    "Connection: close\r\n\r\n".encode()
                    + body
                )
                writer.close()
                await writer.wait_closed()  # until the response is flushed
        except TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError, OSError:
            pass  # a peer that does not finish its request gets no answer
        finally:
            in_flight -= 1
            writer.transport.abort()  # do not wait for a peer that does not read its answer

    try:
        listener = open_listener(host.strip("[]"), int(port)) if open_listener is not None else None
        server = await asyncio.start_server(
            handle,
            None if listener else host.strip("[]"),
            None if listener else int(port),
            sock=listener,
            limit=_REQUEST_LIMIT_BYTES,
            ssl=guard.context if guard is not None else None,
            ssl_handshake_timeout=_REQUEST_TIMEOUT_S if guard is not None else None,
        )
    except OSError as error:
        # asyncio's message repeats the address, so use the errno's text. Resolver errors have their own numbers.
        number = error.errno or 0
        cause = os.strerror(number) if number > 0 else error.strerror
        raise FailedPrecondition(
            f"cannot listen on {config.listen} for metrics: {cause}",
            reason="PortInUse",
            remedy="set it to a free address, or to an empty string to disable it",
        ) from None
    return MetricsServer(server)


def _certificate(writer: asyncio.StreamWriter) -> bytes:
    """Returns the peer's certificate, which the handshake has verified."""
    return writer.get_extra_info("ssl_object").getpeercert(binary_form=True) or b""


def _path(head: bytes) -> bytes:
    """Returns the request path; empty unless the method is GET or HEAD."""
    parts = head.split(b"\r\n", 1)[0].split(b" ")
    return parts[1].split(b"?")[0] if len(parts) == 3 and parts[0] in (b"GET", b"HEAD") else b""


def _answer(head: bytes, health: Callable[[], bool]) -> tuple[str, str, bytes]:
    """Returns the status, content type and body of the response to an HTTP request head."""
    path = _path(head)
    if not path:
        return "405 Method Not Allowed", "text/plain", b"only GET\n"
    if path == _METRICS:
        return "200 OK", *_metrics(head)
    if path == b"/healthz":
        return ("200 OK", "text/plain", b"ok\n") if health() else ("503 Service Unavailable", "text/plain", b"no\n")
    return "404 Not Found", "text/plain", b"see /metrics and /healthz\n"


def _metrics(head: bytes) -> tuple[str, bytes]:
    """Returns the content type and the body. Only OpenMetrics has exemplars, which link to traces."""
    if not tracing.on():
        return CONTENT_TYPE_LATEST, generate_latest(REGISTRY)
    fields = (line.partition(b":") for line in head.split(b"\r\n")[1:])
    accept = b",".join(value for name, _, value in fields if name.strip().lower() == b"accept")
    encode, kind = choose_encoder(accept.decode("latin-1"))
    return kind, encode(REGISTRY)
