"""Reads the body of a request, and verifies its length, signature and checksums.

The header x-amz-content-sha256 selects one of five forms: a hash, unsigned, signed chunks, and signed or unsigned
chunks with a trailer. Content-Encoding is no guide, because some clients omit it.
"""

import base64
import hashlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Final

from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.aws_chunked import ChunkDecoder
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.request import number
from cloudless.agent.storage.s3.signature import UNSIGNED, ChunkSignatures

SMALL_BYTES: Final = 128 << 10  # a body up to this size is read whole, and needs no transfer slot
_SHA256: Final = re.compile(r"[0-9a-fA-F]{64}")
_SIGNED_CHUNKS: Final = ("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER")
_UNSIGNED_CHUNKS: Final = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"

# Returns the next bytes from the client; empty at the end of the body.
Receive = Callable[[], Awaitable[bytes]]


class Body:
    def __init__(self, headers: Mapping[str, str], signatures: ChunkSignatures | None, receive: Receive) -> None:
        """Raises S3Error if the headers that describe the body are invalid."""
        self._receive = receive
        self._whole: bytes | None = None
        form = headers.get("x-amz-content-sha256", UNSIGNED)
        self._decoder = _decoder(form, signatures)
        self._sha256 = None if self._decoder or form == UNSIGNED else (hashlib.sha256(), form.lower())
        self._md5 = _content_md5(headers.get("content-md5"))
        length_header = "x-amz-decoded-content-length" if self._decoder else "content-length"
        self.length = number(headers[length_header], length_header) if length_header in headers else None
        algorithm, self._checksum = checksums.declared(headers)
        self._trailer = headers.get("x-amz-trailer", "").lower()
        if self._trailer:
            if self._trailer not in checksums.BY_HEADER:
                raise not_implemented(f"the trailer {self._trailer!r}")
            if algorithm or not form.endswith("-TRAILER"):
                raise S3Error("InvalidRequest", "x-amz-trailer needs a STREAMING-*-TRAILER body and no other checksum")
            algorithm = checksums.BY_HEADER[self._trailer]
        self._checksum_given = bool(algorithm)
        # A checksum header takes precedence. In presigned URLs, SDKs send only the algorithm's name.
        named = checksums.algorithm_named(headers.get("x-amz-sdk-checksum-algorithm", ""))
        self.digests = checksums.Digests(algorithm or named)

    @property
    def small(self) -> bool:
        return self.length is not None and self.length <= SMALL_BYTES

    def require_checksum(self, algorithm: str) -> None:
        """Selects the checksum to compute, even if the client sends none, and rejects another. Call before reading."""
        if self.digests.algorithm != algorithm:
            if self._checksum_given:
                raise S3Error("InvalidRequest", f"the upload uses {algorithm} checksums, not {self.digests.algorithm}")
            self.digests = checksums.Digests(algorithm)

    async def read(self, limit: int) -> bytes:
        """Returns the whole body, verified. May be repeated. Raises S3Error."""
        if self._whole is None:
            self._whole = b"".join([piece async for piece in self._pieces(limit, "MaxMessageLengthExceeded")])
        return self._whole

    async def stream(self, limit: int) -> AsyncIterator[bytes]:
        """Yields the body in pieces. They are verified only once the iteration has ended without an S3Error. May be
        repeated if the body is small."""
        if self.small:
            yield await self.read(limit)
        else:
            async for piece in self._pieces(limit, "EntityTooLarge"):
                yield piece

    async def _pieces(self, limit: int, too_large: str) -> AsyncIterator[bytes]:
        """Yields the decoded body and verifies it at its end. Raises the S3 code `too_large` beyond `limit` bytes."""
        while max(self.length or 0, self.digests.size) <= limit:
            raw = await self._receive()
            if not raw:
                self._verify()
                return
            data = await compute(len(raw), self._decode_and_hash, raw)
            if self.length is not None and self.digests.size > self.length:
                raise S3Error("IncompleteBody", f"the body is longer than the announced {self.length} bytes")
            yield data
        raise S3Error(too_large, f"the body of this request may have at most {limit} bytes")

    def _decode_and_hash(self, raw: bytes) -> bytes:
        """Removes any chunk framing from the bytes, adds the data to the digests, and returns it."""
        data = self._decoder.feed(raw) if self._decoder else raw
        if self._sha256:
            self._sha256[0].update(data)
        self.digests.update(data)
        return data

    def _verify(self) -> None:
        """Raises S3Error unless the body matches its announced length, trailer, hashes and checksum."""
        trailers = self._decoder.finish() if self._decoder else {}
        if self.length is not None and self.digests.size != self.length:
            raise S3Error("IncompleteBody", f"the body has {self.digests.size} of the announced {self.length} bytes")
        if list(trailers) != ([self._trailer] if self._trailer else []):
            raise S3Error("MalformedTrailerError", "the trailer does not match the header x-amz-trailer")
        if self._sha256 and self._sha256[0].hexdigest() != self._sha256[1]:
            raise S3Error("XAmzContentSHA256Mismatch", "the body does not match x-amz-content-sha256")
        if self._md5 and self._md5 != self.digests.etag:
            raise S3Error("BadDigest", "the body does not match Content-MD5")
        checksum = self.digests.checksum
        if checksum and self._checksum_given and checksum.value != trailers.get(self._trailer, self._checksum):
            raise S3Error("BadDigest", f"the body does not match its {checksum.algorithm} checksum")


def _decoder(form: str, signatures: ChunkSignatures | None) -> ChunkDecoder | None:
    """Returns the aws-chunked decoder for this payload form, or None for a plain body."""
    if form == UNSIGNED or _SHA256.fullmatch(form):
        return None
    if form == _UNSIGNED_CHUNKS:
        return ChunkDecoder(None)
    if form in _SIGNED_CHUNKS and signatures:
        return ChunkDecoder(signatures)
    if form.startswith("STREAMING-"):
        raise not_implemented(f"the payload form {form!r} with this signature")
    raise S3Error("InvalidArgument", f"x-amz-content-sha256 must be a SHA-256 in hex, {UNSIGNED} or STREAMING-*")


def _content_md5(value: str | None) -> str:
    """Converts a Content-MD5 header to hex, or to "" if it is absent. Raises S3Error if it is invalid."""
    if value is None:
        return ""
    try:
        digest = base64.b64decode(value, validate=True)
    except ValueError:
        digest = b""
    if len(digest) != 16:
        raise S3Error("InvalidDigest", "Content-MD5 must be 16 bytes in base64")
    return digest.hex()
