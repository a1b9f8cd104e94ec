"""Serves S3 requests: parses, authenticates, routes and runs each, and turns failures into S3 errors."""

import asyncio
import contextlib
import re
from collections.abc import Callable, Iterable

import structlog
from aiohttp import web

from cloudless.agent.storage import ingress_link
from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.interfaces import Coordinators, StorageView
from cloudless.agent.storage.s3 import metrics, routes
from cloudless.agent.storage.s3.access import AccessCache
from cloudless.agent.storage.s3.authorization import Authorization
from cloudless.agent.storage.s3.call import Backend, Call
from cloudless.agent.storage.s3.connections import Connection, Connections
from cloudless.agent.storage.s3.errors import S3Error, translate
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.operations import cors, website
from cloudless.agent.storage.s3.request import Request, parse_request
from cloudless.agent.storage.s3.via import Via, ViaReader
from cloudless.core.storage.bucket_access import UNSIGNED_KEYS
from cloudless.errors import CloudlessError
from cloudless.observe.counters import from_zero
from cloudless.resources.ingress.buckets import SITE

log = structlog.get_logger(__name__)

_CLIENT_CLOSED = 499  # nginx's status for this case
_ORIGIN = re.compile(r"\Ahttps?://[^/?]*")  # HAProxy may pass an HTTP/2 request on with an absolute URL

from_zero(metrics.REQUEST_SECONDS, *sorted(routes.NAMES), "Preflight", "Unknown")


class S3Gateway:
    """Serves the S3 API. Pass `connection` to `loop.create_server`, for any number of listeners."""

    def __init__(
        self,
        coordinators: Coordinators,
        view: StorageView,
        writer: BlobWriter,
        reader: ChunkReader,
        *,
        domains: Iterable[str] = (),
        ingress_token: Callable[[], str] = str,
    ) -> None:
        self.domains = tuple(domains)  # lower-case base domains of virtual-hosted buckets; may be replaced
        self._view = view
        self._via = ViaReader(ingress_token)
        self._clock = asyncio.get_running_loop().time
        self._backend = Backend(coordinators, writer, reader, AccessCache(coordinators, self._clock))
        self._connections = Connections()
        self._server = web.Server(self._handle)

    def connection(self) -> asyncio.Protocol:
        return Connection(self._server, self._connections)

    @property
    def busy(self) -> bool:
        return bool(self._connections.open)

    async def close(self, grace_s: float = 2.0) -> None:
        """Ends all connections after a grace period for running requests. Close the listeners first."""
        self._server.pre_shutdown()
        await self._server.shutdown(grace_s)

    async def _handle(self, http: web.BaseRequest) -> web.StreamResponse:
        """Authorizes and runs one S3 request, answers failures as S3 errors, and records metrics."""
        started_s, now_ms, name = self._clock(), self._view.now_ms(), "Unknown"
        exchange = Exchange(http, now_ms)
        try:
            try:
                request, via = self._parse(http, exchange)
                if request.method == "OPTIONS":
                    name = "Preflight"
                    await cors.preflight(self._backend.access, exchange, request)
                else:
                    if "origin" in request.headers:
                        await cors.add_headers(self._backend.access, exchange, request)
                    call, route = await Authorization(self._backend, exchange, request, via, now_ms).decide()
                    name = route.name
                    await self._run(call, route)
            except ConnectionError:
                exchange.status = _CLIENT_CLOSED
                exchange.connection.abort()
            except Exception as error:
                with contextlib.suppress(ConnectionError):
                    await exchange.fail(_as_s3_error(error, name, exchange.request_id))
        finally:
            metrics.REQUESTS.inc(name, str(exchange.status or _CLIENT_CLOSED))
            metrics.REQUEST_SECONDS.labels(name).observe(self._clock() - started_s)
        return exchange.response if exchange.response is not None else web.Response(status=500)

    def _parse(self, http: web.BaseRequest, exchange: Exchange) -> tuple[Request, Via | None]:
        """Returns the parsed S3 request, and the ingress through which it came, if any."""
        if (header := http.headers.get(ingress_link.HEADER)) is None:
            return parse_request(http.method, http.raw_path, http.headers.items(), self.domains), None
        via = self._via.read(header)
        exchange.scheme, exchange.client = via.scheme, via.client
        target = _ORIGIN.sub("", http.raw_path)
        if via.mode == SITE:
            return website.parse(http.method, target, http.headers.items(), bucket=via.bucket), via
        request = parse_request(http.method, target, http.headers.items(), {via.domain} - {ingress_link.NO_DOMAIN})
        via.check(bucket=request.bucket)
        return request, via

    async def _run(self, call: Call, route: routes.Route) -> None:
        """Runs the operation, once more if the cached bucket was stale, and drops cache entries that an error
        refutes."""
        try:
            async with call.held:
                call.held.enter_context(call.exchange.connection.busy(call.share))
                try:
                    await route.run(call)
                except CloudlessError as error:
                    if error.reason != "StaleBucket" or call.fresh or call.exchange.response is not None:
                        raise
                    call.fresh = True
                    await route.run(call)
        except CloudlessError as error:
            if error.reason == "InvalidAccessKeyId":
                self._backend.access.forget_key(call.key_id)
            # Without a key, a denial is usually about one object.
            denied = error.reason == "AccessDenied" and call.key_id not in UNSIGNED_KEYS
            if denied or error.reason in ("InvalidAccessKeyId", "NoSuchBucket", "StaleBucket"):
                self._backend.access.forget_bucket(key_id=call.key_id, name=call.request.bucket)
            raise


def _as_s3_error(error: Exception, operation: str, request_id: str) -> S3Error:
    """Converts any exception to an S3 error, and logs those that are server failures."""
    if isinstance(error, S3Error):
        return error
    if isinstance(error, CloudlessError):
        translated = translate(error)
        if translated.status >= 500:
            log.warning("S3 request failed", operation=operation, request_id=request_id, error=str(error))
        return translated
    log.error("S3 request failed unexpectedly", operation=operation, request_id=request_id, exc_info=error)
    return S3Error("InternalError", f"the gateway failed; its log has the cause under the request id {request_id}")
