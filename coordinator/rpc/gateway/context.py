"""Implements, for an HTTP request, the subset of `grpc.aio.ServicerContext` that the pipeline and the handlers use."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any

import grpc

from cloudless.api.v1 import change_pb2
from cloudless.changes.finding import Finding
from cloudless.identity.channel import (
    ERROR_TRAILER,
    FINDINGS_TRAILER,
    REASON_TRAILER,
    REMEDY_TRAILER,
    REQUEST_ID_METADATA,
)
from cloudless.transcoding.statuses import HTTP_STATUS, TOO_LARGE


async def _no_head() -> None:
    """Does nothing: a call without a streamed response has no headers to send."""


async def _no_stream(_: object) -> None:
    """Raises `AssertionError`, because this context cannot write a stream."""
    raise AssertionError("use `inner_calls.stream` for a streaming RPC")


class HttpContext:
    """Holds the context of one call. `certificate` is the caller's (PEM), which TLS has verified; `begin` and `write`
    send a stream's head and its messages."""

    over_http = True  # absent on gRPC's contexts

    def __init__(
        self,
        *,
        certificate: bytes,
        metadata: Mapping[str, str],
        peer: str,
        begin: Callable[[], Awaitable[None]] = _no_head,
        write: Callable[[object], Awaitable[None]] = _no_stream,
    ) -> None:
        self._certificate = certificate
        self._metadata = metadata
        self._peer = peer
        self._begin = begin
        self.write = write
        self.requests: AsyncIterator[Any] | None = None  # set if the client streams
        self._code = grpc.StatusCode.OK
        self._details = ""
        self._trailers: dict[str, str | bytes] = {}

    def another(self, metadata: Mapping[str, str]) -> HttpContext:
        """Returns a context for another call by the same caller, whose responses do not go to the client."""
        return HttpContext(certificate=self._certificate, metadata=metadata, peer=self._peer)

    async def read(self) -> Any:
        return grpc.aio.EOF if self.requests is None else await anext(self.requests, grpc.aio.EOF)

    def auth_context(self) -> Mapping[str, list[bytes]]:
        return {"x509_pem_cert": [self._certificate]} if self._certificate else {}

    def invocation_metadata(self) -> tuple[tuple[str, str], ...]:
        return tuple(self._metadata.items())

    def peer(self) -> str:
        return self._peer

    def time_remaining(self) -> float | None:
        return None

    async def send_initial_metadata(self, _metadata: object) -> None:
        await self._begin()

    def set_code(self, code: grpc.StatusCode) -> None:
        self._code = code

    def code(self) -> grpc.StatusCode:
        return self._code

    def set_details(self, details: str) -> None:
        self._details = details

    def set_trailing_metadata(self, trailers: tuple[tuple[str, str | bytes], ...]) -> None:
        self._trailers = dict(trailers)

    @property
    def status(self) -> int:
        """Returns the HTTP status code for the call's gRPC status."""
        if self._trailers.get(REASON_TRAILER) == TOO_LARGE:
            return HTTPStatus.REQUEST_ENTITY_TOO_LARGE
        return HTTP_STATUS.get(self._code, 200 if self._code is grpc.StatusCode.OK else 500)

    def findings(self) -> list[Finding]:
        """Returns the planner's findings on a successful write."""
        data = self._trailers.get(FINDINGS_TRAILER)
        found = change_pb2.ChangePlan.FromString(data).findings if isinstance(data, bytes) else ()
        return list(map(Finding.of, found))

    def refusal(self) -> dict[str, str]:
        """Returns the fields of the call's error, from the trailers; empty if it succeeded."""
        if self._code is grpc.StatusCode.OK:
            return {}
        remedy = self._trailers.get(REMEDY_TRAILER, b"")
        fields = {
            "code": self._trailers.get(ERROR_TRAILER, ""),
            "reason": self._trailers.get(REASON_TRAILER, ""),
            "message": self._details,
            "remedy": remedy.decode("utf-8", "replace") if isinstance(remedy, bytes) else remedy,
            "requestId": self._trailers.get(REQUEST_ID_METADATA, ""),
        }
        return {name: str(text) for name, text in fields.items() if text}
