"""Runs the HTTP listener, which uses the same credentials and the same pipeline as the gRPC listener.

Unary calls return one JSON object. Streams return one object per line (application/x-ndjson); logs and backups return
raw bytes. A failed JSON stream ends with the line `{"error": ...}`; a failed byte stream is aborted.
"""

import asyncio
import json
import logging
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from importlib import resources
from types import SimpleNamespace
from typing import Any, Final

import structlog
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError
from google.protobuf.message import Message

from cloudless.console.server import Console
from cloudless.coordinator.rpc.access import LOGIN
from cloudless.coordinator.rpc.call import Unread
from cloudless.coordinator.rpc.connections import addresses
from cloudless.coordinator.rpc.connections.probation import Probation
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.coordinator.rpc.gateway.bodies import LARGE_BYTES, WITHOUT_BODY, filled
from cloudless.coordinator.rpc.gateway.context import HttpContext
from cloudless.coordinator.rpc.gateway.foreign import ForeignGateway, api_at
from cloudless.coordinator.rpc.gateway.manifests import YAML, warning_headers
from cloudless.coordinator.rpc.gateway.routes import find
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.errors import CloudlessError, InvalidArgument, NotFound, PermissionDenied, Unauthenticated
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import IDEMPOTENCY_KEY_METADATA, REQUEST_ID_METADATA, ServerCertificate
from cloudless.identity.tls import accepting
from cloudless.observe import tracing
from cloudless.transcoding.messages import fill, to_json
from cloudless.transcoding.statuses import HTTP_STATUS_OF, REFUSAL_HEADERS, words_of

log = structlog.get_logger(__name__)

OPENAPI: Final = "/v1/openapi.json"
_JSON: Final = "application/json"
_LINES: Final = "application/x-ndjson"
_KEEPALIVE_S: Final = 60
_HANDSHAKE_S: Final = 10  # bounds how long an unauthenticated client holds a connection


class Gateway:
    """Serves until stopped. `address` is the bound address (port 0 picks a free port)."""

    def __init__(
        self,
        pipeline: Pipeline,
        authentication: Authentication,
        probation: Probation | None = None,
        on_refusal: Callable[[HttpContext, CloudlessError], None] = lambda context, error: None,
        console: Console | None = None,
    ) -> None:
        self._console = console
        self._on_refusal = on_refusal  # for requests that are refused before they reach the pipeline
        self._probation = probation or Probation()
        self._pipeline = pipeline
        self._authentication = authentication
        self._foreign = ForeignGateway(pipeline, authentication)
        self._protocol = web.Server(
            self._handle, handler_cancellation=True, keepalive_timeout=_KEEPALIVE_S, logger=aiohttp_logger()
        )
        self._server: asyncio.Server | None = None
        self.address = ""

    async def start(self, address: str, certificate: ServerCertificate) -> None:
        """Starts to listen at the address. Raises FailedPrecondition (PortInUse), InvalidArgument (BadSetting)."""
        host, port = addresses.split(address, "listen.http")
        try:
            self._server = await asyncio.get_running_loop().create_server(
                self._probation.guard(self._protocol),
                host.strip("[]"),
                port,
                ssl=accepting(lambda: certificate.current, require_client=False),
                ssl_handshake_timeout=_HANDSHAKE_S,
            )
        except OSError as error:
            raise addresses.in_use(address, "listen.http") from error
        self.address = addresses.joined(host, self._server.sockets[0].getsockname()[1])

    async def stop(self, *, grace_s: float) -> None:
        """Stops accepting requests, and gives running requests `grace_s` to finish."""
        if self._server is not None:
            self._server.close()
        self._protocol.pre_shutdown()  # closes idle connections; browsers keep several open
        if self._console is not None:
            await self._console.close()
        await self._protocol.shutdown(grace_s)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Passes a request to the console or a foreign API, or runs it as an RPC through the pipeline."""
        if self._console is not None and self._console.claims(request) and api_at(request.rel_url.raw_path) is None:
            return await self._console.handle(request)
        answer = _Response(request)
        context = HttpContext(
            certificate=_certificate(request),
            metadata=_metadata(request),
            peer=peer_name(request.get_extra_info("peername")),
            begin=answer.begin,
            write=answer.write,
        )
        try:
            _refuse_cross_origin(request)
            path = request.rel_url.raw_path
            if (api := api_at(path)) is not None:
                return await self._foreign.serve(api, request, context)
            found = find(path)
            allowed = _allowed(request.method, path, ("GET",) if path == OPENAPI else tuple(found))
            if request.method == "OPTIONS":
                return web.Response(status=204, headers={"Allow": allowed})
            if request.method not in allowed.split(", "):
                return _wrong_method(request.method, path, allowed)
            if path == OPENAPI:
                self._authentication.caller(context)
                return web.Response(body=_openapi(), content_type=_JSON)
            route, variables = found["GET" if answer.ends_with_head else request.method]
            if METHODS[route.method].access is LOGIN:
                _refuse_compressed(request)
            answer.plain, answer.status = route.plain, route.status
            handler = self._pipeline.service(SimpleNamespace(method=route.method, invocation_metadata=()))
            parameters = route.parameters(variables, request.rel_url.query.items())
            message = handler.request_deserializer(b"")
            if request.body_exists or request.method not in WITHOUT_BODY:
                message = Unread(partial(filled, message, parameters, request, answer.warnings))
            else:
                fill(message, parameters, b"")
        except CloudlessError as error:
            if isinstance(error, Unauthenticated):
                self._authentication.failures.failed(context.peer())
            self._on_refusal(context, error)
            return _refused(HTTP_STATUS_OF[error.grpc_status], words_of(error))
        # In a task of its own, as gRPC does it: the pipeline ends a call by cancelling its task.
        call = asyncio.create_task((handler.unary_unary or handler.unary_stream)(message, context))
        try:
            result = await call
        except asyncio.CancelledError:
            if not (answer.ends_with_head and answer.response.prepared):
                raise
            result = None
        return await answer.end(result, context)


class _Response:
    """Writes the HTTP response: one object, or a stream whose headers are sent with its first message."""

    def __init__(self, request: web.BaseRequest) -> None:
        self.plain = ""
        self.status = 200
        self.warnings: list[str] = []
        self.response = web.StreamResponse()
        self.ends_with_head = request.method == "HEAD"
        self._request = request

    async def begin(self) -> None:
        """Sends the response headers once, and cancels the call if the request is a HEAD."""
        if not self.response.prepared:
            self.response.headers["Content-Type"] = self.plain or _LINES
            await self.response.prepare(self._request)
        if self.ends_with_head:  # a HEAD request is complete: end the stream as if the client had disconnected
            raise asyncio.CancelledError

    async def write(self, message: Any) -> None:
        """Writes the message as raw data or a JSON line, starting the response; a disconnect cancels."""
        try:
            await self.begin()
            await self.response.write(message.data if self.plain else to_json(message).encode() + b"\n")
        except ConnectionError:  # the client disconnected; cancel the call, as gRPC does
            raise asyncio.CancelledError from None

    async def end(self, result: Message | None, context: HttpContext) -> web.StreamResponse:
        """Returns the JSON result or the error response, or finishes a stream that has begun."""
        refusal = context.refusal()
        if not self.response.prepared:
            if refusal:
                return _refused(context.status, refusal)
            if result is not None:
                headers = warning_headers([*(f"{note.reason}: {note}" for note in context.findings()), *self.warnings])
                text = await _json(result) + "\n"
                return web.Response(text=text, status=self.status, content_type=_JSON, headers=headers)
            with suppress(asyncio.CancelledError):
                await self.begin()  # an empty stream
        if self.ends_with_head:
            refusal = {}
        if refusal and self.plain:
            log.debug("http.cut_off", reason=refusal.get("reason"))
            if self._request.transport is not None:
                self._request.transport.abort()  # the only way to signal a truncated response
            return self.response
        if refusal:
            await self.response.write(json.dumps({"error": refusal}).encode() + b"\n")
        await self.response.write_eof()
        return self.response


class _AiohttpLogHandler(logging.Handler):
    """Converts aiohttp's log records to structured ones. Otherwise any client could fill the log with plain-text
    tracebacks by sending malformed requests."""

    def emit(self, record: logging.LogRecord) -> None:
        """Logs an aiohttp record: malformed requests at debug level, all others as errors."""
        cause = record.exc_info[1] if record.exc_info else None
        if isinstance(cause, HttpProcessingError):
            log.debug("http.malformed", cause=cause.message)
        else:
            log.error("http.unexpected_error", error=record.getMessage(), exc_info=cause)


def aiohttp_logger() -> logging.Logger:
    """Returns a new, unregistered logger that passes aiohttp's errors to this module's handler."""
    logger = logging.Logger("aiohttp.server", logging.ERROR)
    logger.addHandler(_AiohttpLogHandler())
    return logger


async def _json(message: Message) -> str:
    """Serializes a large message in a thread, so that it does not block the event loop."""
    return to_json(message) if message.ByteSize() <= LARGE_BYTES else await asyncio.to_thread(to_json, message)


def _refused(status: int, fields: Mapping[str, str]) -> web.Response:
    """Returns a JSON response with the status, its usual headers, and the fields under `error`."""
    text = json.dumps({"error": fields}) + "\n"
    return web.Response(text=text, status=status, content_type=_JSON, headers=REFUSAL_HEADERS.get(status))


def _allowed(verb: str, path: str, found: tuple[str, ...]) -> str:
    """Returns the `Allow` header for a path. Raises NotFound if it has no route."""
    if not found:
        raise NotFound(f"there is no {verb} {path[:200]}", reason="RouteUnknown", remedy=f"see GET {OPENAPI}")
    return ", ".join((*found, *(("HEAD",) if "GET" in found else ()), "OPTIONS"))


def _wrong_method(verb: str, path: str, allowed: str) -> web.Response:
    error = InvalidArgument(
        f"there is no {verb} {path[:200]}", reason="MethodNotAllowed", remedy=f"the allowed methods are {allowed}"
    )
    answer = _refused(405, words_of(error))
    answer.headers["Allow"] = allowed
    return answer


def _refuse_cross_origin(request: web.BaseRequest) -> None:
    """Rejects cross-origin browser requests, recognized by their headers. A browser presents its user's client
    certificate on behalf of any page."""
    if "Origin" in request.headers or request.headers.get("Sec-Fetch-Site", "none") not in ("none", "same-origin"):
        raise PermissionDenied("requests from web pages are not allowed", reason="WebPage")


def _refuse_compressed(request: web.BaseRequest) -> None:
    """Refuses a compressed or YAML body: an anonymous caller's body may not be larger in memory than on the wire."""
    if "Content-Encoding" in request.headers or request.content_type in YAML:
        raise InvalidArgument("a login request must be uncompressed JSON", reason="BadJson")


def _certificate(request: web.BaseRequest) -> bytes:
    """Returns the client's TLS certificate as PEM, or empty bytes if it has none."""
    found = request.get_extra_info("ssl_object").getpeercert(binary_form=True)
    return ssl.DER_cert_to_PEM_cert(found).encode() if found else b""


def _metadata(request: web.BaseRequest) -> dict[str, str]:
    """Returns the authorization, idempotency, trace and `cloudless-` headers as gRPC metadata."""
    metadata = {}
    for name, text in request.headers.items():
        key = name.lower()
        if key == IDEMPOTENCY_KEY_METADATA:
            metadata[key] = metadata[REQUEST_ID_METADATA] = text
        elif key == AUTHORIZATION_METADATA:
            metadata[key] = "" if key in metadata else text  # a repeated header is malformed
        elif key.startswith("cloudless-") or key == tracing.TRACEPARENT:
            metadata[key] = text
    return metadata


def _openapi() -> bytes:
    return resources.files(__package__).joinpath("openapi.json").read_bytes()
