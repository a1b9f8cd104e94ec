"""Reads the multipart/form-data body of a browser's upload: first its fields, then its file as a stream."""

import re
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

from multipart import MultipartError, MultipartSegment, PushMultipartParser, parse_options_header

from cloudless.agent.storage.s3.errors import S3Error

FIELD_BYTES_MAX: Final = 64 << 10  # of all fields together, which are read before the client is known
FIELDS_MAX: Final = 100
_PIECE_BYTES: Final = 1 << 20
_OVERHEAD_BYTES_MAX: Final = 2 << 20  # received, but not part of the file: also what the parser skips


class Form:
    """Parses a form upload. Every method raises S3Error. `receive` takes the number of bytes that are enough."""

    def __init__(self, content_type: str, receive: Callable[[int], Awaitable[bytes]]) -> None:
        """Creates the parser for the content type's boundary, or raises unless it is multipart/form-data."""
        kind, options = parse_options_header(content_type)
        if kind != "multipart/form-data" or not re.fullmatch("[ -~]{1,200}", boundary := options.get("boundary", "")):
            raise S3Error("PreconditionFailed", 'a POST to a bucket must be a form with enctype="multipart/form-data"')
        self._parser = PushMultipartParser(boundary, max_segment_count=FIELDS_MAX)
        self._receive = receive
        self._events: deque[MultipartSegment | bytes | bytearray | None] = deque()  # None ends a field
        self._received = self._file_bytes = 0

    async def fields(self) -> dict[str, str]:
        """Returns the fields before the file, by lower-case name, with ${filename} replaced."""
        values: dict[str, bytearray] = {}
        name, size = "", 0
        while await self._fill(1):
            event = self._events.popleft()
            if isinstance(event, MultipartSegment):
                if (name := (event.name or "").lower()) == "file":
                    return _decoded(values, re.split(r"[/\\]", event.filename or "")[-1])
                if name in values:
                    raise S3Error("InvalidArgument", f"the form has the field {name[:80]!r} twice")
                values[name], size = bytearray(), size + len(name)
            elif event is not None:
                values[name] += event
                size += len(event)
            if size > FIELD_BYTES_MAX:
                raise _too_large()
        raise S3Error("InvalidArgument", "the form has no field named file")

    async def file_piece(self, sizes: range) -> bytes:
        """Returns the next piece of the file; empty once the form has ended and the file's size is in `sizes`."""
        if await self._fill(_PIECE_BYTES) and isinstance(piece := self._events.popleft(), bytes | bytearray):
            self._file_bytes += len(piece)
            if self._file_bytes >= sizes.stop:
                raise S3Error("EntityTooLarge", f"the form's policy allows at most {sizes.stop - 1} bytes")
            return bytes(piece)
        if self._file_bytes < sizes.start:
            raise S3Error("EntityTooSmall", f"the form's policy requires at least {sizes.start} bytes")
        while await self._fill(1):  # as in S3, later fields are ignored, such as the submit button
            if isinstance(event := self._events.popleft(), MultipartSegment) and (event.name or "").lower() == "file":
                raise S3Error("InvalidArgument", "a form may upload only one file")
        return b""

    async def _fill(self, enough: int) -> bool:
        """Waits for an event. Returns False at the end of the form."""
        while not self._events and not self._parser.closed:
            if self._received - self._file_bytes > _OVERHEAD_BYTES_MAX:
                raise _too_large()
            data = await self._receive(enough)
            self._received += len(data)
            try:
                self._events.extend(self._parser.parse(data))
            except MultipartError as error:
                raise S3Error("MalformedPOSTRequest", f"the body is not valid multipart/form-data: {error}") from None
        return bool(self._events)


def _decoded(values: dict[str, bytearray], filename: str) -> dict[str, str]:
    """Decodes the fields as UTF-8, and replaces ${filename} in them."""
    if sum(value.count(b"${filename}") for value in values.values()) * len(filename) > FIELD_BYTES_MAX:
        raise _too_large()
    try:
        return {name: value.decode().replace("${filename}", filename) for name, value in values.items()}
    except UnicodeError:
        raise S3Error("InvalidArgument", "the form's fields must be UTF-8, and its file must be named file") from None


def _too_large() -> S3Error:
    message = f"apart from the field named file, a form may have at most {FIELD_BYTES_MAX} bytes"
    return S3Error("MaxPostPreDataLengthExceededError", message)
