"""Represents one request of a logged-in user, and reads and writes its JSON."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import msgspec
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

from cloudless.console.guards import DATA_HEADERS
from cloudless.console.host import Api, Host
from cloudless.errors import CloudlessError, DeadlineExceeded, InvalidArgument, ResourceExhausted
from cloudless.transcoding.statuses import REFUSAL_HEADERS, TOO_LARGE, status_of, words_of

FORM_BYTES_MAX: Final = 16 * 1024
LARGE_BYTES: Final = 32 * 1024  # larger messages are converted in a thread, so that the event loop goes on
_BODY_TIMEOUT_S: Final = 60


class Form(msgspec.Struct, rename="camel", forbid_unknown_fields=True, frozen=True):
    """Serves as the base of request bodies and WebSocket frames."""


@dataclass(frozen=True, slots=True, repr=False)
class Exchange:
    request: web.BaseRequest
    host: Host
    credential: str
    api: Api

    @property
    def namespace(self) -> str:
        return self.request.query.get("namespace") or self.host.namespace

    def required(self, name: str) -> str:
        """Returns a query parameter. Raises InvalidArgument if it is missing."""
        if not (text := self.request.query.get(name)):
            raise InvalidArgument(f"the parameter {name} is missing", reason="FieldRequired")
        return text


async def read_body(request: web.BaseRequest, bytes_max: int) -> bytes:
    """Reads a body of at most `bytes_max`. Raises ResourceExhausted (TooLarge), DeadlineExceeded, InvalidArgument."""
    check_encoding(request)
    body = bytearray()
    check_length(request.content_length or 0, bytes_max)
    try:
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            async for chunk in request.content.iter_any():
                body += chunk
                check_length(len(body), bytes_max)
    except TimeoutError:
        raise DeadlineExceeded(f"the body did not arrive in {_BODY_TIMEOUT_S} s", reason="RequestTimeout") from None
    except (ConnectionError, HttpProcessingError, web.RequestPayloadError) as error:
        raise InvalidArgument(f"the body is incomplete: {error}", reason="BodyBroken") from None
    return bytes(body)


def check_encoding(request: web.BaseRequest) -> None:
    """Raises `InvalidArgument` if the request has a `Content-Encoding` header."""
    if "Content-Encoding" in request.headers:
        raise InvalidArgument("the body must be uncompressed", reason="BodyCompressed")


def check_length(length: int, bytes_max: int, *, remedy: str = "") -> None:
    if length > bytes_max:
        raise ResourceExhausted(f"the body is over the limit of {bytes_max} bytes", reason=TOO_LARGE, remedy=remedy)


async def read_form[T](request: web.BaseRequest, cls: type[T], bytes_max: int = FORM_BYTES_MAX) -> T:
    """Reads a size-limited JSON body, taking an empty one as `{}`, and decodes it into the class."""
    return decoded(await read_body(request, bytes_max) or b"{}", cls)


def decoded[T](data: bytes | str, cls: type[T]) -> T:
    """Decodes JSON as `cls`. Raises InvalidArgument (BadJson)."""
    try:
        return msgspec.json.decode(data, type=cls)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise InvalidArgument(f"the request is invalid: {str(error)[:200]}", reason="BadJson") from None


def answer(value: Mapping[str, Any] | str, *, status: int = 200) -> web.Response:
    """Builds a JSON response. A string is sent as is, so it must be JSON."""
    text = value if isinstance(value, str) else json.dumps(value)
    headers = {**DATA_HEADERS, **REFUSAL_HEADERS.get(status, {})}
    return web.Response(text=text, status=status, content_type="application/json", headers=headers)


def refusal(error: CloudlessError) -> web.Response:
    """Returns the JSON error response for the error, with its HTTP status."""
    return answer({"error": words_of(error)}, status=status_of(error))
