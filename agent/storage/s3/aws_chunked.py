"""Decodes the aws-chunked framing of a streamed body. It holds no more than one line, whatever the size of a chunk.

    SIZE[;chunk-signature=HEX] CRLF DATA CRLF ... 0[;chunk-signature=HEX] CRLF [NAME:VALUE CRLF]... CRLF

Data is returned before its signature is checked. Commit nothing until `finish` has returned.
"""

import hashlib
import re
from typing import Final

from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.signature import ChunkSignatures

_HEAD: Final = re.compile(rb"([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?\r\n")
_LINE_BYTES_MAX: Final = 128
_TRAILER_BYTES_MAX: Final = 1024
_TRAILER_SIGNATURE: Final = "x-amz-trailer-signature"


class ChunkDecoder:
    def __init__(self, signatures: ChunkSignatures | None) -> None:
        """Without `signatures`, the chunks are unsigned."""
        self._signatures = signatures
        self._line = b""
        self._remaining = 0  # data bytes left in the current chunk
        self._after_data = False  # the next line is the blank line that ends a chunk
        self._signature = ""
        self._hash = hashlib.sha256()
        self._trailer: bytes | None = None  # None until the last chunk

    def feed(self, data: bytes) -> bytes:
        """Decodes the next bytes of the body, and returns their payload. Raises S3Error."""
        view, position, pieces = memoryview(data), 0, []
        while position < len(data):
            if self._trailer is not None:
                self._trailer += data[position:]
                if len(self._trailer) > _TRAILER_BYTES_MAX:
                    raise S3Error("MalformedTrailerError", f"a trailer may have at most {_TRAILER_BYTES_MAX} bytes")
                break
            if self._remaining:
                piece = view[position : position + self._remaining]
                pieces.append(piece)
                if self._signatures:
                    self._hash.update(piece)
                self._remaining -= len(piece)
                position += len(piece)
                continue
            end = data.find(b"\n", position, position + _LINE_BYTES_MAX) + 1 or len(data)
            self._line += data[position:end]
            position = end
            if len(self._line) > _LINE_BYTES_MAX:
                raise _malformed()
            if self._line.endswith(b"\n"):
                line, self._line = self._line, b""
                self._on_line(line)
        return b"".join(pieces)

    def finish(self) -> dict[str, str]:
        """Verifies and returns the trailing headers, once the body has ended. Raises S3Error."""
        if self._trailer is None:
            raise S3Error("IncompleteBody", "the body ended before its last chunk")
        trailers: dict[str, str] = {}
        # Clients differ in their line ends, and in blank lines between the fields.
        for line in filter(None, self._trailer.splitlines()):
            name, colon, value = line.decode("latin-1").partition(":")
            if not colon or not line.isascii() or name.lower() in trailers:
                raise S3Error("MalformedTrailerError", "a trailer consists of distinct NAME:VALUE lines")
            trailers[name.lower()] = value.strip()
        if self._signatures and trailers:
            signature = trailers.pop(_TRAILER_SIGNATURE, "")
            text = "".join(f"{name}:{value}\n" for name, value in sorted(trailers.items()))
            self._signatures.verify_trailer(sha256=hashlib.sha256(text.encode()).hexdigest(), signature=signature)
        return trailers

    def _on_line(self, line: bytes) -> None:
        """Parses a chunk's size line or closing CRLF, and verifies the signature of a finished chunk."""
        if self._after_data:
            if line != b"\r\n":
                raise _malformed()
            self._after_data = False
            self._verify()
            return
        head = _HEAD.fullmatch(line)
        if not head or bool(head[2]) != bool(self._signatures):
            raise _malformed()
        self._remaining, self._signature = int(head[1], 16), (head[2] or b"").decode()
        self._after_data = self._remaining > 0
        if not self._remaining:
            self._verify()
            self._trailer = b""

    def _verify(self) -> None:
        """Verifies the signature of the chunk that has just ended, if chunks are signed."""
        if self._signatures:
            self._signatures.verify_chunk(sha256=self._hash.hexdigest(), signature=self._signature)
            self._hash = hashlib.sha256()


def _malformed() -> S3Error:
    return S3Error("IncompleteBody", "the body is not in the aws-chunked form that x-amz-content-sha256 announces")
