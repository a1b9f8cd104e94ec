"""Creates, lists, completes and aborts a multipart upload."""

from itertools import pairwise
from typing import Final

from cloudless.agent.storage.s3 import checksums, documents
from cloudless.agent.storage.s3.access import OpenBucket
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import acl, attributes, conditions
from cloudless.agent.storage.s3.operations.read import PARTS_MAX
from cloudless.agent.storage.s3.request import number
from cloudless.api.v1 import object_pb2 as pb
from cloudless.errors import CloudlessError

_CHECKSUM_ELEMENTS: Final = {f"Checksum{algorithm}": algorithm for algorithm in checksums.ALGORITHMS}


async def create(call: Call) -> None:
    request, headers = call.request, {}
    described = attributes.from_headers(request.headers)
    described.public_read = await acl.of_new_object(call)
    if checksum := checksums.of_upload(request.headers):
        described.checksum.CopyFrom(checksum)
        headers = {"x-amz-checksum-algorithm": checksum.algorithm, "x-amz-checksum-type": checksums.type_of(checksum)}
    access = (await call.bucket()).access
    created = await call.objects(
        "CreateUpload", pb.CreateUploadRequest(access=access, key=request.key, attributes=described)
    )
    fields = {"Bucket": request.bucket, "Key": request.key, "UploadId": created.upload.upload_id}
    await call.reply("InitiateMultipartUploadResult", fields, headers)


async def abort(call: Call) -> None:
    access, upload_id = (await call.bucket()).access, call.request.query["uploadId"]
    await call.objects("AbortUpload", pb.AbortUploadRequest(access=access, key=call.request.key, upload_id=upload_id))
    await call.exchange.send(204)


async def parts_of(call: Call, bucket: OpenBucket, *, limit: int, after: int = 0) -> pb.ListPartsResponse:
    """Fetches the requested upload with up to `limit` of its parts after this number."""
    key, upload_id = call.request.key, call.request.query["uploadId"]
    request = pb.ListPartsRequest(access=bucket.access, key=key, upload_id=upload_id, after_number=after, limit=limit)
    response: pb.ListPartsResponse = await call.objects("ListParts", request)
    return response


def checksum_fields(upload: pb.UploadRecord) -> dict[str, str]:
    """Returns the XML fields for the upload's checksum algorithm and type, or none without a checksum."""
    checksum = upload.attributes.checksum
    fields = {"ChecksumAlgorithm": checksum.algorithm, "ChecksumType": checksums.type_of(checksum)}
    return fields if checksum.algorithm else {}


async def list_parts(call: Call) -> None:
    request, limit = call.request, call.page_size("max-parts")
    after = min(PARTS_MAX, number(request.query.get("part-number-marker") or "0", "part-number-marker"))
    await call.hold(call.backend.listings)
    page = await parts_of(call, await call.bucket(), limit=limit, after=after)
    fields = {
        "Bucket": request.bucket,
        "Key": request.key,
        "UploadId": page.upload.upload_id,
        "Initiator": call.owner,
        "Owner": call.owner,
        "StorageClass": "STANDARD",
        **checksum_fields(page.upload),
        "PartNumberMarker": after,
        "NextPartNumberMarker": page.parts[-1].number if page.parts else after,
        "MaxParts": limit,
        "IsTruncated": page.truncated and limit > 0,
        "Part": [
            {
                "PartNumber": part.number,
                "LastModified": documents.timestamp(part.modified_at_ms),
                "ETag": attributes.quoted(part.etag),
                "Size": part.size,
                **checksums.as_fields(part.checksum, with_type=False),
            }
            for part in page.parts
        ],
    }
    await call.reply("ListPartsResult", fields)


async def complete(call: Call) -> None:
    request, bucket = call.request, await call.bucket()
    condition = conditions.of_write(request.headers)
    parts = await call.parse_body(parse_parts)
    await call.hold(call.backend.listings)
    try:
        checksum = _object_checksum(request.headers, parts, await parts_of(call, bucket, limit=PARTS_MAX))
    except CloudlessError as error:
        if error.reason != "NoSuchUpload":
            raise
        checksum = None  # the upload may be complete already; the coordinator then returns its object again
    completion = pb.CompleteUploadRequest(
        access=bucket.access,
        key=request.key,
        upload_id=request.query["uploadId"],
        parts=parts,
        checksum=checksum,
        condition=condition,
    )
    record = (await call.objects("CompleteUpload", completion)).object
    fields = {
        "Location": f"{call.exchange.scheme}://{request.headers.get('host', '')}{request.raw_path}",
        "Bucket": request.bucket,
        "Key": request.key,
        "ETag": attributes.quoted(record.etag),
        **checksums.as_fields(record.attributes.checksum),
    }
    await call.reply("CompleteMultipartUploadResult", fields, attributes.new_version_header(record.version_id))


def parse_parts(data: bytes) -> list[pb.PartRecord]:
    """Parses the part list of a CompleteMultipartUpload body. Raises S3Error."""
    parts = []
    document = documents.parse(data, "CompleteMultipartUpload", "Part")
    for node in document.nodes("Part", "PartNumber", "ETag", *_CHECKSUM_ELEMENTS):
        if not 1 <= node.integer("PartNumber") <= PARTS_MAX:
            raise S3Error("InvalidPart", f"part numbers are between 1 and {PARTS_MAX}")
        part = pb.PartRecord(number=node.integer("PartNumber"), etag=node.text("ETag").strip().strip('"'))
        for element, algorithm in _CHECKSUM_ELEMENTS.items():
            if element in node and (value := node.text(element).strip()):
                if part.checksum.algorithm:
                    raise S3Error("InvalidPart", f"part {part.number} has more than one checksum")
                part.checksum.algorithm, part.checksum.value = algorithm, value
        parts.append(part)
    if not parts:
        raise documents.malformed("it lists no part")
    if any(first.number > second.number for first, second in pairwise(parts)):
        raise S3Error("InvalidPartOrder", "the parts must be listed in ascending order")
    return list({part.number: part for part in parts}.values())  # of a part that was sent again, the last entry counts


def _object_checksum(
    headers: dict[str, str], named: list[pb.PartRecord], listing: pb.ListPartsResponse
) -> pb.Checksum | None:
    """Returns the object's checksum, if any, and checks the client's checksums of the parts and the object. The
    coordinator compares the ETags again when it commits, so a part that is replaced meanwhile cannot falsify the
    result."""
    stored = {part.number: part for part in listing.parts}
    for part in named:
        found = stored.get(part.number)
        if found is None or found.etag != part.etag or (part.checksum.algorithm and part.checksum != found.checksum):
            raise S3Error("InvalidPart", f"part {part.number} was not uploaded, or has another ETag or checksum")
    parts = [stored[part.number] for part in named]
    size = sum(part.size for part in parts)
    if number(headers.get("x-amz-mp-object-size", str(size)), "x-amz-mp-object-size") != size:
        raise S3Error("InvalidRequest", f"the parts have {size} bytes, which differs from x-amz-mp-object-size")
    (algorithm, value), planned = checksums.declared(headers), listing.upload.attributes.checksum
    if not planned.algorithm:
        if not algorithm:
            return None
        planned = pb.Checksum(algorithm=algorithm, composite="-" in value or algorithm not in checksums.CRCS)
    kind = checksums.type_of(planned)
    if algorithm not in ("", planned.algorithm) or headers.get("x-amz-checksum-type", kind) != kind:
        raise S3Error("BadDigest", f"the upload was created with a {kind} {planned.algorithm} checksum")
    checksum = checksums.of_parts(planned.algorithm, parts, composite=planned.composite)
    if algorithm and value not in (checksum.value, checksum.value.partition("-")[0]):
        raise S3Error("BadDigest", f"the parts do not match the {algorithm} checksum of the object")
    return checksum
