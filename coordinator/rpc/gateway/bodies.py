"""Reads request bodies within size limits, and parses large ones in a separate thread."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from aiohttp import HttpVersion11, web
from aiohttp.http_exceptions import HttpProcessingError
from google.protobuf.message import Message

from cloudless.coordinator.rpc import request_timeout
from cloudless.coordinator.rpc.gateway.manifests import YAML, fill_manifests
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.identity.channel import MAX_MESSAGE_BYTES
from cloudless.request_size import WORKLOAD_BYTES_MAX, check_request_size
from cloudless.transcoding.messages import fill
from cloudless.transcoding.statuses import TOO_LARGE

WITHOUT_BODY: Final = ("GET", "HEAD", "DELETE")
LARGE_BYTES: Final = 32 * 1024
_JSON_BYTES_MAX: Final = 2 * MAX_MESSAGE_BYTES  # JSON takes more room than the message
_YAML_BYTES_MAX: Final = 2**20  # takes a second to read; hundreds of workloads


class Bodies:
    """Large bodies are read by one thread, one after the other, so that calls, heartbeats and elections go on
    meanwhile, however many come at once."""

    def __init__(self) -> None:
        self._reader = ThreadPoolExecutor(1, thread_name_prefix="http-body")

    def close(self) -> None:
        """Those that wait are given up."""
        self._reader.shutdown(wait=False, cancel_futures=True)

    async def fill(
        self, message: Message, parameters: Sequence[tuple[str, str]], request: web.BaseRequest, warnings: list[str]
    ) -> Message:
        """Writes into an empty message what a request says, and returns it; `parameters` are those of path and query.
        Adds those of a manifest to `warnings`.
        Raises ResourceExhausted (TooLarge), DeadlineExceeded (RequestTimeout), InvalidArgument."""
        yaml = request.content_type in YAML
        body = await received(request, _YAML_BYTES_MAX if yaml else _JSON_BYTES_MAX)
        if yaml or len(body) > LARGE_BYTES:  # a few aliases of YAML can mean a lot
            loop = asyncio.get_running_loop()
            await loop.run_in_executor(self._reader, _fill, message, parameters, body, yaml, warnings)
        else:
            _fill(message, parameters, body, yaml, warnings)
        return message


async def received(request: web.BaseRequest, bytes_max: int) -> bytes:
    body = bytearray()
    try:
        _check_length(request.content_length or 0, bytes_max)
        await _ask_for_it(request)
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


async def _ask_for_it(request: web.BaseRequest) -> None:
    """Some clients send a body only once they are told to (RFC 9110, 10.1.1): who may not call never sends it."""
    if request.version >= HttpVersion11 and request.headers.get("Expect", "").lower() == "100-continue":
        await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        request.writer.output_size = 0  # the answer has not begun


def _fill(
    message: Message, parameters: Sequence[tuple[str, str]], body: bytes, yaml: bool, warnings: list[str]
) -> None:
    if yaml:
        parameters, body = fill_manifests(message, body, parameters, warnings), b""
    fill(message, parameters, body)
    check_request_size(message)
