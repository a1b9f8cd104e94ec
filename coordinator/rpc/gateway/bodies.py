"""Reads request bodies within size limits, and parses large ones in the work pool."""

import asyncio
from collections.abc import Sequence
from typing import Final

from aiohttp import HttpVersion11, web
from aiohttp.http_exceptions import HttpProcessingError
from google.protobuf.message import Message

from cloudless.aio import work_pool
from cloudless.coordinator.rpc.call import ANONYMOUS, current
from cloudless.coordinator.rpc.connections import request_timeout
from cloudless.coordinator.rpc.gateway.manifests import YAML, fill_manifests
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.identity.channel import MAX_MESSAGE_BYTES
from cloudless.request_size import WORKLOAD_BYTES_MAX, check_request_size
from cloudless.transcoding.messages import fill
from cloudless.transcoding.statuses import TOO_LARGE

WITHOUT_BODY: Final = ("GET", "HEAD", "DELETE")
LARGE_BYTES: Final = 32 * 1024
_JSON_BYTES_MAX: Final = 2 * MAX_MESSAGE_BYTES  # JSON is larger than the protobuf encoding
_YAML_BYTES_MAX: Final = 2**20  # enough for hundreds of workloads; takes a second to parse


async def filled(
    empty: Message, parameters: Sequence[tuple[str, str]], request: web.BaseRequest, warnings: list[str]
) -> Message:
    """Builds a message of the type of `empty` from a request. `parameters` come from its path and query. Adds a
    manifest's warnings to `warnings`.

    Raises ResourceExhausted (TooLarge, SlowDown), DeadlineExceeded (RequestTimeout), InvalidArgument.
    """
    yaml = request.content_type in YAML
    body = await received(request, _YAML_BYTES_MAX if yaml else _JSON_BYTES_MAX)
    parse = work_pool.run if yaml else work_pool.compute  # YAML aliases can expand a small body greatly
    share = (current().principal or ANONYMOUS).share
    return await parse(share, _filled, type(empty), parameters, body, yaml, warnings, size_bytes=len(body))


async def received(request: web.BaseRequest, bytes_max: int) -> bytes:
    """Reads a request's body, up to `bytes_max`. Raises ResourceExhausted, DeadlineExceeded, InvalidArgument."""
    body = bytearray()
    try:
        _check_length(request.content_length or 0, bytes_max)
        await _send_continue(request)
        async with asyncio.timeout(request_timeout.STALL_S):  # a call that streams its response has no deadline
            async for chunk in request.content.iter_any():
                body += chunk
                _check_length(len(body), bytes_max)
    except TimeoutError:
        raise request_timeout.timed_out(request_timeout.STALL_S) from None
    except (ConnectionError, HttpProcessingError, web.RequestPayloadError) as error:
        raise InvalidArgument(f"the body is incomplete: {error}", reason="BodyBroken") from None
    if body and request.method in WITHOUT_BODY:
        raise InvalidArgument(f"a {request.method} has no body; put its fields in the URL", reason="BadJson")
    return bytes(body)


def _check_length(length: int, bytes_max: int) -> None:
    if length > bytes_max:
        raise ResourceExhausted(
            f"the body is larger than the limit of {bytes_max // 2**20} MiB ({bytes_max} bytes)",
            reason=TOO_LARGE,
            remedy=f"split it into several requests; one workload may have {WORKLOAD_BYTES_MAX // 2**10} KiB",
        )


async def _send_continue(request: web.BaseRequest) -> None:
    """Sends 100 Continue to a client that waits for it (RFC 9110, 10.1.1). Unauthorized clients never send a body."""
    if request.version >= HttpVersion11 and request.headers.get("Expect", "").lower() == "100-continue":
        await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        request.writer.output_size = 0  # the response has not started


def _filled(
    kind: type[Message], parameters: Sequence[tuple[str, str]], body: bytes, yaml: bool, warnings: list[str]
) -> Message:
    """Returns a new message filled from the parameters and the JSON or YAML body, and checks its size."""
    message = kind()
    if yaml:
        parameters, body = fill_manifests(message, body, parameters, warnings), b""
    fill(message, parameters, body)
    check_request_size(message)
    return message
