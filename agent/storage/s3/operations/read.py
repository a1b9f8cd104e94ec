"""Implements GetObject, HeadObject and GetObjectAttributes."""

import re
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.access import OpenBucket
from cloudless.agent.storage.s3.body import SMALL_BYTES
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import http_date
from cloudless.agent.storage.s3.operations import attributes, conditions, cors, lifecycle
from cloudless.agent.storage.s3.request import number
from cloudless.api.v1 import object_pb2 as pb
from cloudless.core.storage.bucket_access import ANONYMOUS_KEY

PARTS_MAX: Final = 10_000
# All buckets share the endpoint's origin, and its host may have the console's cookies. So a public page gets an origin
# of its own. Browsers' viewers for the passive types fail in a sandbox.
_SANDBOX: Final = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads"
_PASSIVE_TYPE: Final = re.compile(r"application/pdf|(audio|video)/[a-z0-9.-]+")
_ATTRIBUTES: Final = ("ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize")


@dataclass(slots=True)
class Found:
    """Holds a version of an object that is not a delete marker."""

    call: Call
    bucket: OpenBucket
    record: pb.ObjectRecord
    first_extents: Sequence[pb.Extent]
    parts: Sequence[pb.PartRecord]

    async def extents(self, start: int, stop: int) -> Sequence[pb.Extent]:
        """Fetches the extents that hold this byte range of the object."""
        request = pb.ListExtentsRequest(access=self.bucket.access, data_id=self.record.data_id, start=start, stop=stop)
        response: pb.ListExtentsResponse = await self.call.objects("ListExtents", request)
        return list(response.extents)

    def read(self, start: int, stop: int) -> AsyncGenerator[bytes]:
        return self.call.backend.reader.read(self.bucket.target.cipher, self.first_extents, self.extents, start, stop)


async def find(call: Call, bucket: OpenBucket, *, key: str, version_id: str, **options: Any) -> Found:
    """Looks up an object version; a delete marker raises S3Error. `options` are fields of GetObjectRequest."""
    request = pb.GetObjectRequest(access=bucket.access, key=key, version_id=version_id, **options)
    response = await call.objects("GetObject", request)
    if response.object.delete_marker:
        headers = {"x-amz-delete-marker": "true", **attributes.version_header(response.object.version_id)}
        if version_id:
            raise S3Error("MethodNotAllowed", "this version is a delete marker", headers | {"Allow": "DELETE"})
        raise S3Error("NoSuchKey", "the object was deleted", headers)
    return Found(call, bucket, response.object, response.extents, response.parts)


async def find_requested(call: Call, **options: object) -> Found:
    """Looks up the object and version that the request names in its bucket, and raises if it is missing."""
    return await find(call, await call.bucket(), key=call.request.key, version_id=call.version_id, **options)


def part_number(text: str) -> int:
    if not 1 <= (value := number(text, "partNumber")) <= PARTS_MAX:
        raise S3Error("InvalidArgument", f"partNumber must be between 1 and {PARTS_MAX}")
    return value


async def get(call: Call) -> None:
    """Serves GetObject or HeadObject, for the whole object, a byte range or one part."""
    request = call.request
    wanted = conditions.parse_range(request.headers.get("range", ""))
    part = part_number(request.query["partNumber"]) if "partNumber" in request.query else 0
    if part and wanted:
        raise S3Error("InvalidRequest", "a request may have a range or a part number, not both")
    start, stop = wanted or (0, 0)
    with_body = request.method == "GET"
    found = await find_requested(call, with_extents=with_body, start=start, stop=stop, with_parts=bool(part))
    await send(found, wanted, part)


async def send(found: Found, wanted: tuple[int, int] | None, part: int = 0, *, status: int = 200) -> None:
    """Answers with the object, its `wanted` range or one part."""
    call, record = found.call, found.record
    request = call.request
    headers = attributes.to_headers(record.attributes, request.query) | _identity(record)
    cors.vary(call.exchange, found.bucket.record.spec.cors)
    if call.key_id == ANONYMOUS_KEY and not _PASSIVE_TYPE.fullmatch(headers["content-type"]):
        headers["Content-Security-Policy"] = _SANDBOX
    headers["ETag"] = attributes.quoted(record.etag)
    if not conditions.is_modified(request.headers, record):
        await call.exchange.send(304, {name: value for name, value in headers.items() if name[:8] != "content-"})
        return
    checksum: pb.Checksum | None = record.attributes.checksum
    start, stop, partial = 0, record.size, False
    if part:
        chosen = _part(found, part)
        start, stop, partial = chosen.offset, chosen.offset + chosen.size, chosen.size > 0
        if record.part_count:
            headers["x-amz-mp-parts-count"] = str(record.part_count)
            checksum = chosen.checksum
            checksum.composite = record.attributes.checksum.composite
    elif wanted and conditions.range_applies(request.headers, record):
        (start, stop), partial = conditions.resolve_range(wanted, record.size), True
        checksum = None  # a client would check the range against the whole object's checksum
    if partial:
        headers["Content-Range"] = f"bytes {start}-{stop - 1}/{record.size}"
    if request.headers.get("x-amz-checksum-mode") == "ENABLED":
        headers |= checksums.as_headers(checksum)
    if not call.version_id:
        headers |= lifecycle.expiration_header(found.bucket.record, record)
    headers |= {"Accept-Ranges": "bytes", "Content-Length": str(stop - start)}
    if request.method == "GET" and start < stop:
        await _send_range(found, 206 if partial else status, headers, start, stop)
    else:
        await call.exchange.send(206 if partial else status, headers)


async def _send_range(found: Found, status: int, headers: dict[str, str], start: int, stop: int) -> None:
    """Sends the response with this byte range as its body, reading the first piece before the head."""
    call = found.call
    if found.record.size > SMALL_BYTES:
        await call.hold(call.backend.transfers)
    async with aclosing(found.read(start, stop)) as pieces:
        first = await anext(pieces)  # read before the head is sent, so that a failure still gets a status
        if len(first) == stop - start:
            await call.exchange.send(status, headers, first)
            return
        await call.exchange.start(status, headers)
        await call.exchange.write(first)
        async for piece in pieces:
            await call.exchange.write(piece)


def _part(found: Found, wanted: int) -> pb.PartRecord:
    """Returns the part with the `wanted` number. An object without parts counts as part 1. Raises S3Error."""
    for part in found.parts or [pb.PartRecord(number=1, size=found.record.size)]:
        if part.number == wanted:
            return part
    raise S3Error("InvalidPart", f"the object has no part {wanted}")


def _identity(record: pb.ObjectRecord) -> dict[str, str]:
    """Returns the Last-Modified and version headers of an object."""
    return {"Last-Modified": http_date(record.modified_at_ms // 1000), **attributes.version_header(record.version_id)}


async def get_attributes(call: Call) -> None:
    headers = call.request.headers
    wanted = {name.strip() for name in headers.get("x-amz-object-attributes", "").split(",")}
    if not wanted.issubset(_ATTRIBUTES):
        raise S3Error("InvalidArgument", f"x-amz-object-attributes must list some of {', '.join(_ATTRIBUTES)}")
    limit = min(1000, number(headers.get("x-amz-max-parts", "1000"), "x-amz-max-parts"))
    after = number(headers.get("x-amz-part-number-marker", "0"), "x-amz-part-number-marker")
    found = await find_requested(call, with_parts="ObjectParts" in wanted)
    record, rest = found.record, [part for part in found.parts if part.number > after]
    page = rest[:limit]
    parts = {
        "PartsCount": record.part_count,
        "PartNumberMarker": after,
        "NextPartNumberMarker": page[-1].number if page else after,
        "MaxParts": limit,
        "IsTruncated": len(rest) > limit,
        "Part": [
            {"PartNumber": part.number, "Size": part.size, **checksums.as_fields(part.checksum, with_type=False)}
            for part in page
        ],
    }
    fields = {
        "ETag": record.etag,
        "Checksum": checksums.as_fields(record.attributes.checksum) or None,
        "ObjectParts": parts if record.part_count else None,
        "StorageClass": "STANDARD",
        "ObjectSize": record.size,
    }
    chosen = {name: value for name, value in fields.items() if name in wanted}
    await call.reply("GetObjectAttributesResponse", chosen, _identity(record))
