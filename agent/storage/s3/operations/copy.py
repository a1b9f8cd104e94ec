"""Implements CopyObject and UploadPartCopy. Within a bucket, whole chunks are shared instead of stored again."""

import asyncio
import re
from collections.abc import AsyncGenerator, Coroutine, Mapping
from contextlib import aclosing
from typing import Any, Final

from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.s3 import checksums, documents
from cloudless.agent.storage.s3.access import OpenBucket
from cloudless.agent.storage.s3.body import SMALL_BYTES
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.operations import acl, attributes, conditions, multipart, read, write
from cloudless.agent.storage.s3.request import check_names, decode, parse_query
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import object_pb2 as pb

PAD_AFTER_S: Final = 20.0  # clients give up after 60 s of silence
_REWRITING: Final = {"x-amz-storage-class", "x-amz-server-side-encryption"}
_SOURCE_VERSION: Final = "x-amz-copy-source-version-id"


async def copy_object(call: Call) -> None:
    headers = call.request.headers
    if "x-amz-copy-source-range" in headers:
        raise S3Error("InvalidArgument", "only UploadPartCopy takes x-amz-copy-source-range")
    condition = conditions.of_write(headers)
    algorithm = checksums.algorithm_named(headers.get("x-amz-checksum-algorithm", ""))
    new_headers, new_tags = _replaces(headers, "metadata"), _replaces(headers, "tagging")
    bucket, source = await call.bucket(), await _source(call)
    old = source.record.attributes
    described = attributes.from_headers(headers) if new_headers else pb.ObjectAttributes(headers=old.headers)
    described.public_read = await acl.of_new_object(call)
    del described.tags[:]
    described.tags.extend(attributes.tags_of_header(headers) if new_tags else old.tags)
    onto_itself = parse_source(headers["x-amz-copy-source"]) == (call.request.bucket, call.request.key, "")
    if onto_itself and not (new_headers or new_tags or algorithm or headers.keys() & _REWRITING):
        raise S3Error("InvalidRequest", "a copy of an object onto itself must replace its metadata or tags")
    # A composite checksum describes parts, which the copy does not have.
    algorithm = algorithm or ("" if old.checksum.composite else checksums.algorithm_named(old.checksum.algorithm))

    async def work() -> tuple[pb.ObjectRecord, write.Stored]:
        """Copies the data and commits the new object."""
        stored = await _copy_range(source, bucket, 0, source.record.size, algorithm)
        return await write.commit_object(call, bucket, stored, described, condition), stored

    record, stored = await _keeping_alive(call, source, work())
    fields = _result(stored, record.modified_at_ms) | checksums.as_fields(stored.checksum)
    await call.reply("CopyObjectResult", fields, attributes.new_version_header(record.version_id))


async def copy_part(call: Call) -> None:
    number = read.part_number(call.request.query.get("partNumber", ""))
    bucket = await call.bucket()
    upload = (await multipart.parts_of(call, bucket, limit=0)).upload
    algorithm = checksums.algorithm_named(upload.attributes.checksum.algorithm)
    source = await _source(call)
    start, stop = _source_range(call.request.headers.get("x-amz-copy-source-range"), source.record.size)

    async def work() -> tuple[pb.PartRecord, write.Stored]:
        """Copies the range and commits it as a part."""
        stored = await _copy_range(source, bucket, start, stop, algorithm)
        return await write.commit_part(call, bucket, stored, number), stored

    part, stored = await _keeping_alive(call, source, work())
    fields = _result(stored, part.modified_at_ms) | checksums.as_fields(stored.checksum, with_type=False)
    await call.reply("CopyPartResult", fields)


def parse_source(text: str) -> tuple[str, str, str]:
    """Returns the bucket, key and version id in x-amz-copy-source. Raises S3Error."""
    path, _, raw_query = text.partition("?")
    bucket, _, key = decode(path).removeprefix("/").partition("/")
    query = parse_query(raw_query)
    if not bucket or not key or query.keys() - {"versionId"} or query.get("versionId") == "":
        raise S3Error("InvalidArgument", "x-amz-copy-source must be BUCKET/KEY[?versionId=ID], percent-encoded")
    if bucket.startswith("arn:"):
        raise not_implemented("access points")
    check_names(bucket=bucket, key=key)
    return bucket, key, query.get("versionId", "")


async def _source(call: Call) -> read.Found:
    """Finds the source object of the copy, and checks the request's conditions on it."""
    name, key, version_id = parse_source(call.request.headers["x-amz-copy-source"])
    try:
        source = await read.find(call, await call.bucket(name), key=key, version_id=version_id, with_extents=True)
    except S3Error as error:
        if error.code == "MethodNotAllowed":
            raise S3Error("InvalidRequest", "the source of a copy cannot be a delete marker") from None
        raise
    if not conditions.is_modified(call.request.headers, source.record, "x-amz-copy-source-"):
        raise conditions.failed("x-amz-copy-source-if-none-match or x-amz-copy-source-if-modified-since")
    return source


def _source_range(text: str | None, size: int) -> tuple[int, int]:
    """Parses `bytes=FIRST-LAST` to a start and exclusive stop, or returns the whole size for None."""
    if text is None:
        return 0, size
    match = re.fullmatch(r"bytes=([0-9]{1,18})-([0-9]{1,18})", text)
    if not match or int(match[1]) > int(match[2]):
        raise S3Error("InvalidArgument", "x-amz-copy-source-range must be bytes=FIRST-LAST")
    if int(match[2]) >= size:
        raise S3Error("InvalidRange", f"the range lies outside the source, which has {size} bytes")
    return int(match[1]), int(match[2]) + 1


def _replaces(headers: Mapping[str, str], subject: str) -> bool:
    """Returns whether the request's directive for `subject` (metadata or tagging) is REPLACE."""
    directive = headers.get(f"x-amz-{subject}-directive", "COPY")
    if directive not in ("COPY", "REPLACE"):
        raise S3Error("InvalidArgument", f"x-amz-{subject}-directive must be COPY or REPLACE")
    return directive == "REPLACE"


async def _copy_range(source: read.Found, bucket: OpenBucket, start: int, stop: int, algorithm: str) -> write.Stored:
    """Copies a byte range of the source into the bucket, sharing whole chunks where possible."""
    if stop - start > write.BODY_BYTES_MAX:
        raise S3Error("InvalidRequest", "one request copies at most 5 GiB; copy a larger object in parts")
    call, record, digests = source.call, source.record, checksums.Digests(algorithm)
    if record.size > SMALL_BYTES:
        await call.hold(call.backend.transfers)

    async def hashed() -> AsyncGenerator[bytes]:
        """Yields the pieces of the source range, and adds each to the digests."""
        async with aclosing(source.read(start, stop)) as pieces:
            async for piece in pieces:
                await compute(len(piece), digests.update, piece)
                yield piece

    extents = await _whole_chunks(source, start, stop) if source.bucket.access == bucket.access else None
    async with aclosing(hashed()) as pieces:
        if extents is None:
            blob = await call.backend.writer.write(bucket.target, pieces)
            return write.Stored(blob, digests.etag, digests.checksum)
        blob, known = await call.backend.writer.copy(bucket.target, extents), record.attributes.checksum
        if stop - start == record.size and not record.part_count and algorithm in ("", known.algorithm):
            return write.Stored(blob, record.etag, known if algorithm else None)
        async for _ in pieces:  # only to compute the ETag and the checksum
            pass
        return write.Stored(blob, digests.etag, digests.checksum)


async def _whole_chunks(source: read.Found, start: int, stop: int) -> list[pb.Extent] | None:
    """Returns the extents of the range, or None if it cuts through an extent or includes an inline one."""
    extents: list[pb.Extent] = []
    while start < stop:
        for extent in (start == 0 and source.first_extents) or await source.extents(start, stop):
            if start == stop:
                break
            if extent.inline or extent.offset != start or start + extent.size > stop:
                return None
            extents.append(extent)
            start += extent.size
    return extents


async def _keeping_alive[T](call: Call, source: read.Found, work: Coroutine[Any, Any, T]) -> T:
    """Awaits `work`, padding the response so that the client keeps waiting. Also sets the source's version header."""
    call.exchange.headers |= attributes.version_header(source.record.version_id, _SOURCE_VERSION)
    task = asyncio.create_task(work)
    try:
        while not (await asyncio.wait([task], timeout=PAD_AFTER_S))[0]:
            await call.exchange.pad()
        return task.result()
    finally:
        await cancel_all([task])


def _result(stored: write.Stored, modified_at_ms: int) -> dict[str, str]:
    """Returns the ETag and LastModified fields of a copy's response."""
    return {"ETag": attributes.quoted(stored.etag), "LastModified": documents.timestamp(modified_at_ms)}
