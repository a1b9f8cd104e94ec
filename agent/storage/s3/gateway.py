"""Serves S3 requests: parses, authenticates, routes and runs each, and turns failures into S3 errors."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable

import structlog
from aiohttp import web

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.interfaces import Coordinators, StorageView
from cloudless.agent.storage.s3 import metrics, routes, signature
from cloudless.agent.storage.s3.access import AccessCache
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.call import Backend, Call
from cloudless.agent.storage.s3.connections import Connection, Connections
from cloudless.agent.storage.s3.errors import S3Error, translate
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.operations import cors
from cloudless.agent.storage.s3.request import Request, parse_request
from cloudless.errors import CloudlessError
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

_CLIENT_CLOSED = 499  # nginx's status for this case

from_zero(metrics.REQUEST_SECONDS, *sorted(routes.NAMES), "Preflight", "Unknown")


class S3Gateway:
    """Pass `connection` to `loop.create_server`, for any number of listeners."""

    def __init__(
        self,
        coordinators: Coordinators,
        view: StorageView,
        writer: BlobWriter,
        reader: ChunkReader,
        *,
        domains: Iterable[str] = (),
    ) -> None:
        self.domains = tuple(domains)  # lower-case base domains of virtual-hosted buckets; may be replaced
        self._view = view
        self._clock = asyncio.get_running_loop().time
        self._backend = Backend(coordinators, writer, reader, AccessCache(coordinators, self._clock))
        self._connections = Connections()
        self._server = web.Server(self._handle)

    def connection(self) -> asyncio.Protocol:
        return Connection(self._server, self._connections)

    async def close(self, grace_s: float = 2.0) -> None:
        """Ends all connections after a grace period for running requests. Close the listeners first."""
        self._server.pre_shutdown()
        await self._server.shutdown(grace_s)

    async def _handle(self, http: web.BaseRequest) -> web.StreamResponse:
        started_s, now_ms, name = self._clock(), self._view.now_ms(), "Unknown"
        exchange = Exchange(http, now_ms)
        try:
            try:
                request = parse_request(http.method, http.raw_path, http.headers.items(), self.domains)
                if request.method == "OPTIONS":
                    name = "Preflight"
                    await cors.preflight(self._backend.access, exchange, request)
                else:
                    if "origin" in request.headers:
                        await cors.add_headers(self._backend.access, exchange, request)
                    call, route = await self._authorize(exchange, request, now_ms)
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

    async def _authorize(self, exchange: Exchange, request: Request, now_ms: int) -> tuple[Call, routes.Route]:
        claim = signature.read_claim(request, now_ms)
        key = await self._backend.access.key(claim.key_id, exchange.connection.client)
        signatures = signature.verify(request, claim, key.secret_access_key)
        route = routes.select(request)
        if key.read_only and request.method not in ("GET", "HEAD"):
            raise S3Error("AccessDenied", "the access key is read-only")
        for header in ("x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"):
            if request.headers.get(header, key.namespace) != key.namespace:
                raise S3Error("AccessDenied", f"{header} is not the namespace of the bucket")
        body = Body(routes.body_headers(route, request), signatures, exchange.receive)
        # A large body cannot be encrypted a second time, so its bucket's key must not come from the cache.
        fresh = request.method not in ("GET", "HEAD", "DELETE") and not body.small
        return Call(self._backend, exchange, request, body, claim.key_id, key.namespace, fresh), route

    async def _run(self, call: Call, route: routes.Route) -> None:
        try:
            async with call.held:
                call.held.enter_context(call.exchange.connection.busy(call.namespace))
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
            if error.reason in ("InvalidAccessKeyId", "AccessDenied", "NoSuchBucket", "StaleBucket"):
                self._backend.access.forget_bucket(key_id=call.key_id, name=call.request.bucket)
            raise


def _as_s3_error(error: Exception, operation: str, request_id: str) -> S3Error:
    if isinstance(error, S3Error):
        return error
    if isinstance(error, CloudlessError):
        translated = translate(error)
        if translated.status >= 500:
            log.warning("S3 request failed", operation=operation, request_id=request_id, error=str(error))
        return translated
    log.error("S3 request failed unexpectedly", operation=operation, request_id=request_id, exc_info=error)
    return S3Error("InternalError", f"the gateway failed; its log has the cause under the request id {request_id}")
