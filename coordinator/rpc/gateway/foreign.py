"""Serves the routes of other products' APIs, below a prefix and with their own bodies.

A route only translates. It reaches the coordinator through `Exchange.call`, which makes an ordinary call of the
pipeline with the request's credentials, so authentication, roles, limits, metrics and the audit log work as for gRPC.
"""

import base64
import hashlib
import importlib
import json
import re
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from types import SimpleNamespace
from typing import Any, Final
from urllib.parse import unquote

import structlog
from aiohttp import web
from google.protobuf.message import Message

from cloudless.aio import work_pool
from cloudless.coordinator.core import subsystems
from cloudless.coordinator.rpc.access import API
from cloudless.coordinator.rpc.gateway import bodies, inner_calls
from cloudless.coordinator.rpc.gateway.context import HttpContext
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.core.syntax import bounded_json
from cloudless.errors import CloudlessError, Internal, InvalidArgument, NotFound, Unauthenticated
from cloudless.identity.bearer import AUTHORIZATION_METADATA
from cloudless.identity.channel import MAX_MESSAGE_BYTES, REQUEST_ID_METADATA
from cloudless.transcoding.statuses import REFUSAL_HEADERS, status_of

log = structlog.get_logger(__name__)

# Maps NAME to the module that serves the paths below /NAME/.
PACKAGES: Final = {module.split(".")[-2]: module for module in subsystems.module_names("routes")}
JSON: Final = "application/json"
_ANONYMOUS_BYTES_MAX: Final = 8192
_STRICT: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False)
_NOT_ADMITTED: Final = (401, 403, 429, 503)


@dataclass(frozen=True, slots=True)
class Reply:
    """Holds an HTTP response. `body` is sent unchanged if it is bytes, else as JSON. None means no body."""

    body: Any = None
    status: int = 200
    content_type: str = JSON
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ForeignRoute:
    """Declares a route. `path` is below the prefix, with variables in braces. The caller must be allowed to call `rpc`
    (`Service/Method`) in the namespace before `handle` runs. That RPC must stream nothing for an empty request. `rpc`
    is None for a login, whose body has the credential. Query parameters outside `query` are refused, unless it has
    `*`."""

    verb: str
    path: str
    rpc: str | None
    handle: Callable[[Exchange], Awaitable[Reply]]
    query: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, eq=False)
class ForeignApi:
    """Declares another product's API. `prefix` has the variable {namespace}. `refusal` gets an error, its usual HTTP
    status and the request's path."""

    prefix: str
    routes: tuple[ForeignRoute, ...]
    refusal: Callable[[CloudlessError, int, str], Reply]
    basic_auth: bool = False  # whether a token is also taken as the password of Basic authentication


def api_at(path: str) -> ForeignApi | None:
    """Returns the foreign API that the path's first segment names, or `None`."""
    name = path[1:].partition("/")[0]
    return load(name) if name in PACKAGES else None


@cache
def load(name: str) -> ForeignApi:
    """Imports the package of the named foreign API, and returns its `API` object."""
    api: ForeignApi = importlib.import_module(PACKAGES[name]).API
    return api


@cache
def _pattern(path: str) -> re.Pattern[str]:
    """Compiles a route's path to a regular expression. A variable whose name ends in `_path` may contain slashes."""
    pattern = re.sub(r"\\\{(\w+_path)\\\}", r"(?P<\1>.+)", re.escape(path))
    return re.compile(re.sub(r"\\\{(\w+)\\\}", r"(?P<\1>[^/]+)", pattern))


class Exchange:
    """Holds one HTTP request. `variables` are its decoded path variables."""

    def __init__(
        self, request: web.BaseRequest, context: HttpContext, pipeline: Pipeline, variables: Mapping[str, str]
    ) -> None:
        self.variables = variables
        self.namespace = variables["namespace"]
        self.query = request.rel_url.query
        self.headers = request.headers
        self.bytes_max = MAX_MESSAGE_BYTES
        self._request, self._context, self._pipeline = request, context, pipeline
        self._calls: Counter[str] = Counter()

    async def body(self) -> bytes:
        """Reads the request's body, which is possible only once."""
        return await bodies.received(self._request, self.bytes_max)

    async def json(self) -> dict[str, Any]:
        """Parses the body, which must be a JSON object; an empty body or null counts as an empty object."""
        body = await self.body()
        return await work_pool.compute(self.namespace, _parse_object, body, size_bytes=len(body))

    async def call(self, rpc: str, request: Message, *, token: str | None = None) -> Any:
        """Calls a unary RPC, `Service/Method`, and returns its response or raises its error. `token` replaces the
        credentials."""
        return await inner_calls.call(self._pipeline, API + rpc, request, self._context_of(rpc, token))

    def stream(self, rpc: str, request: Message | AsyncIterator[Message]) -> AsyncGenerator[Any]:
        """Calls a streaming RPC, and returns its responses. Use `contextlib.aclosing`, which ends the call."""
        return inner_calls.stream(self._pipeline, API + rpc, request, self._context_of(rpc, None))

    def _context_of(self, rpc: str, token: str | None) -> HttpContext:
        """Returns the context for an inner RPC, with the given token and its own derived request id."""
        metadata = dict(self._context.invocation_metadata())
        if token is not None:
            metadata[AUTHORIZATION_METADATA] = f"Bearer {token}"
        if (request_id := metadata.get(REQUEST_ID_METADATA)) is not None:  # each write needs its own id
            self._calls[rpc] += 1
            metadata[REQUEST_ID_METADATA] = hashlib.sha256(
                ascii((request_id, rpc, self._calls[rpc])).encode()
            ).hexdigest()
        return self._context.another(metadata)


def _parse_object(body: bytes) -> dict[str, object]:
    """Parses a strict JSON object, giving {} for a blank or null body; others raise InvalidArgument."""
    try:
        tree = bounded_json.loads(body) if body.strip() else None
        bounded_json.dumps(_STRICT, tree).encode()  # no message can hold NaN or a lone surrogate
    except bounded_json.TooManyValues as error:
        raise InvalidArgument(f"the body is too large: {error}", reason="BadJson") from None
    except (ValueError, RecursionError) as error:
        raise InvalidArgument(f"the body is not JSON: {str(error)[:200]}", reason="BadJson") from None
    if tree is not None and not isinstance(tree, dict):
        raise InvalidArgument("the body is not a JSON object", reason="BadJson")
    return tree or {}


class ForeignGateway:
    def __init__(self, pipeline: Pipeline, authentication: Authentication) -> None:
        self._pipeline, self._authentication = pipeline, authentication

    async def serve(self, api: ForeignApi, request: web.BaseRequest, context: HttpContext) -> web.Response:
        """Routes, admits and handles a request, and turns every error into the foreign API's refusal."""
        path = request.rel_url.raw_path
        context = _password_as_token(context) if api.basic_auth else context
        try:
            found = [
                (route, match) for route in api.routes if (match := _pattern(api.prefix + route.path).fullmatch(path))
            ]
            if not found:
                raise NotFound(f"{request.method} {path[:200]} is not supported", reason="RouteUnknown")
            route, match = next((pair for pair in found if pair[0].verb == request.method), (None, None))
            if route is None or match is None:
                error = InvalidArgument(f"{request.method} {path[:200]} is not supported", reason="MethodNotAllowed")
                response = _response(api.refusal(error, 405, path))
                response.headers["Allow"] = ", ".join(sorted({other.verb for other, _ in found}))
                return response
            variables = {name: unquote(text) for name, text in match.groupdict().items()}
            exchange = Exchange(request, context, self._pipeline, variables)
            await self._admit(route, exchange, context)
            if unknown := [name for name in exchange.query if name not in route.query and "*" not in route.query]:
                raise InvalidArgument(f"the parameter {unknown[0][:60]!r} is not supported", reason="NotSupported")
            return _response(await route.handle(exchange))
        except CloudlessError as error:
            return _response(api.refusal(error, status_of(error), path))
        except Exception as error:
            log.error("http.unexpected_error", error=type(error).__name__, exc_info=True)
            return _response(api.refusal(Internal("internal error; the coordinator's log has it"), 500, path))

    async def _admit(self, route: ForeignRoute, exchange: Exchange, context: HttpContext) -> None:
        """Checks access. A denial goes through the pipeline, which counts and audits it; an authorized caller passes
        without a call."""
        if route.rpc is None:
            if "Content-Encoding" in exchange.headers:
                raise InvalidArgument("a login request must be uncompressed", reason="BadJson")
            exchange.bytes_max = _ANONYMOUS_BYTES_MAX
            return
        rule = METHODS[API + route.rpc].access
        with suppress(CloudlessError):
            caller = self._authentication.caller(context)
            if caller.kind in rule.kinds and (rule.role is None or caller.may(rule.role, exchange.namespace)):
                return
        handler = self._pipeline.service(SimpleNamespace(method=API + route.rpc, invocation_metadata=()))
        try:
            await exchange.call(route.rpc, _in_namespace(handler.request_deserializer(b""), exchange.namespace))
        # other errors only mean that this coordinator had not applied the caller's role yet
        except CloudlessError as error:
            if isinstance(error, Unauthenticated) or status_of(error) in _NOT_ADMITTED:
                raise
            self._authentication.caller(context)


def _password_as_token(context: HttpContext) -> HttpContext:
    """Returns the context with a Basic password (RFC 7617) as its bearer token. The user name is ignored: the token
    says who calls. Authentication refuses a malformed header."""
    metadata = dict(context.invocation_metadata())
    scheme, _, encoded = metadata.get(AUTHORIZATION_METADATA, "").partition(" ")
    if scheme.lower() == "basic":
        with suppress(ValueError):
            password = base64.b64decode(encoded.strip(), validate=True).partition(b":")[2].decode("ascii")
            return context.another({**metadata, AUTHORIZATION_METADATA: f"Bearer {password}"})
    return context


def _in_namespace(request: Any, namespace: str) -> Any:
    """Sets every namespace field of a request, its metadata and its options, and returns the request."""
    fields = request.DESCRIPTOR.fields_by_name
    for part in (request, *(getattr(request, name) for name in ("metadata", "options") if name in fields)):
        if "namespace" in part.DESCRIPTOR.fields_by_name:
            part.namespace = namespace
    return request


def _response(reply: Reply) -> web.Response:
    """Converts the reply to an HTTP response, encoding a body that is not bytes as JSON."""
    headers = {**REFUSAL_HEADERS.get(reply.status, {}), **reply.headers}
    if reply.body is None:
        return web.Response(status=reply.status, headers=headers)
    body = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body, separators=(",", ":")).encode()
    return web.Response(body=body, status=reply.status, headers={"Content-Type": reply.content_type, **headers})
