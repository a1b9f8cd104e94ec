"""Receives the body of one HTTP request, and sends its response."""

import asyncio
import os
from collections.abc import Mapping
from email.utils import formatdate
from functools import lru_cache
from typing import Final, cast

from aiohttp import web
from aiohttp.http import HttpProcessingError, HttpVersion11

from cloudless.agent.storage.s3 import connections, documents, metrics
from cloudless.agent.storage.s3.errors import S3Error

_PIECE_BYTES: Final = 1 << 20  # the bytes hashed per handover to a thread
_PROGRESS_BYTES: Final = 64 << 10
XML: Final = {"Content-Type": "application/xml"}


@lru_cache(maxsize=256)
def http_date(at_s: int) -> str:
    return formatdate(at_s, usegmt=True)


class Exchange:
    def __init__(self, http: web.BaseRequest, now_ms: int) -> None:
        self._http, self.scheme = http, http.scheme
        self.connection = cast(connections.Connection, http.protocol)
        self.client = self.connection.client  # its address; behind an ingress, as the proxy reports it
        self.request_id = os.urandom(8).hex().upper()
        # Sent with every response. SDKs correct their clock by Date, so Date is the time used to check signatures.
        self.headers = {"Server": "Cloudless", "Date": http_date(now_ms // 1000), "x-amz-request-id": self.request_id}
        self.response: web.StreamResponse | None = None  # set once the response head is sent
        self.status = 0  # for the metrics; a failure after the head changes it
        self._padded = False
        self._must_continue = http.version >= HttpVersion11 and http.headers.get("Expect", "").lower() == "100-continue"

    async def receive(self, enough: int = _PIECE_BYTES) -> bytes:
        """Returns the next piece of the body; empty at its end. A client that waits for 100 Continue gets it only now,
        so a request that is refused earlier sends no body."""
        content = self._http.content
        if self._must_continue and self._http.transport:
            self._must_continue = False
            self._http.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        pieces, size = [], 0
        try:
            while size < enough and not content.at_eof():
                piece = content.read_nowait()
                if len(piece) < _PROGRESS_BYTES and not content.at_eof():
                    piece = await self._fill(piece)
                pieces.append(piece)
                size += len(piece)
        except TimeoutError:
            raise S3Error("RequestTimeout", f"less than 64 KiB arrived within {connections.IDLE_S:g} s") from None
        except OSError, HttpProcessingError, web.RequestPayloadError:
            raise S3Error("IncompleteBody", "the body is truncated, or its chunked encoding is invalid") from None
        metrics.BYTES.add(size, "received")
        return b"".join(pieces)

    async def _fill(self, first: bytes) -> bytes:
        """Extends `first` to at least 64 KiB or to the end of the body. Raises TimeoutError after IDLE_S."""
        pieces, size = [first], len(first)
        async with asyncio.timeout(connections.IDLE_S):
            while size < _PROGRESS_BYTES and (piece := await self._http.content.readany()):
                pieces.append(piece)
                size += len(piece)
        return b"".join(pieces)

    async def send(self, status: int = 200, headers: Mapping[str, str] | None = None, body: bytes = b"") -> None:
        """Sends a whole response."""
        response = web.Response(status=status, headers={**self.headers, **(headers or {})}, body=body or None)
        await self._send_head(response)
        await response.write_eof()
        metrics.BYTES.add(len(body), "sent")

    async def start(self, status: int, headers: Mapping[str, str]) -> None:
        """Sends the head of a response whose body follows through `write`."""
        await self._send_head(web.StreamResponse(status=status, headers={**self.headers, **headers}))

    async def write(self, data: bytes) -> None:
        assert self.response is not None
        await self.response.write(data)
        metrics.BYTES.add(len(data), "sent")

    async def pad(self) -> None:
        """Keeps the client waiting for an XML document. From here on the status is 200, even if an error follows."""
        if not self._padded:
            self._padded = True
            await self.start(200, XML)
            await self.write(documents.DECLARATION)
        await self.write(b" ")

    async def send_xml(self, document: bytes, headers: Mapping[str, str] | None = None, status: int = 200) -> None:
        """Sends an XML document as the response, or only appends it if a padded response has begun."""
        if self._padded:
            await self.write(document)
        else:
            await self.send(status, {**XML, **(headers or {})}, documents.DECLARATION + document)

    async def fail(self, error: S3Error) -> None:
        """Sends the error as XML, or aborts the connection if another response has begun."""
        if self.response is None or self._padded:
            fields = {"Code": error.code, "Message": error.message, "RequestId": self.request_id}
            await self.send_xml(documents.render("Error", fields), error.headers, error.status)
        else:
            self.connection.abort()  # the only way to tell the client that the body is incomplete
        self.status = error.status

    async def _send_head(self, response: web.StreamResponse) -> None:
        """Sends the response's status and headers, and closes the connection after it if a body is unread."""
        if not self._http.content.is_eof():
            response.force_close()  # the client may still send the rest of its body, so no request can follow
        self.response, self.status = response, response.status
        await response.prepare(self._http)
