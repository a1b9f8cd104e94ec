"""Serves `/v1` for a session, with the routes and the JSON of the coordinator's gateway."""

import asyncio
import json
import re
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from yarl import URL

from cloudless.aio import work_pool
from cloudless.changes.finding import Finding
from cloudless.client._calls.rpcs import rpcs
from cloudless.console.account import admit
from cloudless.console.api_table import api_table
from cloudless.console.exchange import LARGE_BYTES, Exchange, answer, check_length, read_body
from cloudless.console.guards import DATA_HEADERS
from cloudless.errors import CloudlessError, InvalidArgument, NotFound
from cloudless.identity.channel import MAX_MESSAGE_BYTES, REQUEST_AGE_METADATA
from cloudless.transcoding.messages import fill, to_json
from cloudless.transcoding.routes import Route, find_among
from cloudless.transcoding.statuses import words_of

if TYPE_CHECKING:
    from google.protobuf.message import Message


PREFIX: Final = "/v1/"
_OPENAPI: Final = "/v1/openapi.json"
_OPENAPI_FILE: Final = Path(__file__).parents[1] / "coordinator" / "rpc" / "gateway" / "openapi.json"
_BODY_BYTES_MAX: Final = 2 * MAX_MESSAGE_BYTES
_SMALL_BYTES: Final = 2048  # parsing so much costs less than asking for the role first
_REQUEST_ID: Final = re.compile(r"[!-~]{0,128}")
_AGE: Final = re.compile(r"[0-9]{1,12}")


def request_of(verb: str, url: URL, body: bytes = b"") -> tuple[Route, Message]:
    """Returns the route of an HTTP request and its request message. Raises NotFound (RouteUnknown), InvalidArgument."""
    found = find_among(api_table().routes, url.raw_path)
    if verb not in found:
        raise NotFound(f"there is no {verb} {url.raw_path[:200]}", reason="RouteUnknown", remedy="see /docs")
    route, variables = found[verb]
    message = rpcs()[route.method].request()
    fill(message, route.parameters(variables, url.query.items()), body)
    return route, message


def is_stream(route: Route) -> bool:
    return bool(rpcs()[route.method].descriptor.server_streaming)


async def json_of(message: Message) -> str:
    """Returns the message as JSON text, converting a large one in a thread."""
    return to_json(message) if message.ByteSize() <= LARGE_BYTES else await asyncio.to_thread(to_json, message)


async def serve(exchange: Exchange) -> web.StreamResponse:
    """Serves one `/v1` request: the OpenAPI file, a stream, or a unary call with its findings."""
    request = exchange.request
    if (request.method, request.path) == ("GET", _OPENAPI):
        return answer(await asyncio.to_thread(_OPENAPI_FILE.read_text, "utf-8"))
    target = request.method, request.rel_url
    if request.body_exists and (request.content_length is None or request.content_length > _SMALL_BYTES):
        check_length(request.content_length or 0, _BODY_BYTES_MAX)
        share = await admit(exchange.api, request_of(*target)[0].method)
        body = await read_body(request, _BODY_BYTES_MAX)
        route, message = await work_pool.compute(share, request_of, *target, body, size_bytes=len(body))
    else:
        route, message = request_of(*target, await read_body(request, _SMALL_BYTES))
    if is_stream(route):
        return await _stream(exchange, route, message)
    request_id, age = request.headers.get("Idempotency-Key", ""), request.headers.get(REQUEST_AGE_METADATA, "0")
    if not (_REQUEST_ID.fullmatch(request_id) and _AGE.fullmatch(age)):
        raise InvalidArgument("Idempotency-Key or Cloudless-Request-Age is malformed", reason="BadRequestId")
    found: list[Finding] = []
    response = await exchange.api.call(
        route.method, message, request_id=request_id, age_ms=int(age), on_finding=found.append
    )
    answered = answer(await json_of(response), status=route.status)
    if found:
        answered.headers["Cloudless-Findings"] = json.dumps(list(map(str, found)))
    return answered


async def _stream(exchange: Exchange, route: Route, message: Any) -> web.StreamResponse:
    """Relays a streaming RPC as JSON lines or raw bytes, and signals an error that occurs midway."""
    request = exchange.request
    response = web.StreamResponse(headers={**DATA_HEADERS, "Content-Type": route.plain or "application/x-ndjson"})
    try:
        async with aclosing(exchange.api.stream(route.method, message)) as messages:
            async for item in messages:
                await response.prepare(request)
                await response.write(item.data if route.plain else (await json_of(item)).encode() + b"\n")
    except CloudlessError as error:
        if not response.prepared:
            raise
        if not route.plain:
            await response.write(json.dumps({"error": words_of(error)}).encode() + b"\n")
        elif request.transport is not None:
            request.transport.abort()  # the only way to signal a truncated response
    return response
