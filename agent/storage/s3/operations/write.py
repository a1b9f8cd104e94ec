"""Implements PutObject and UploadPart. A body is committed only once it is read to its end, which verifies it."""

from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.access import OpenBucket
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import not_implemented
from cloudless.agent.storage.s3.operations import acl, attributes, conditions, lifecycle, multipart, read
from cloudless.api.v1 import object_pb2 as pb

BODY_BYTES_MAX: Final = 5 << 30


@dataclass(frozen=True, slots=True)
class Stored:
    """Describes data on holders that is not committed yet."""

    blob: pb.Blob
    etag: str
    checksum: pb.Checksum | None


async def put_object(call: Call) -> None:
    await call.exchange.send(200, await store_object(call))


async def store_object(call: Call) -> dict[str, str]:
    """Stores and commits the request's body as an object, and returns the headers of the response."""
    headers = call.request.headers
    described, condition = attributes.from_headers(headers), conditions.of_write(headers)
    described.public_read = await acl.of_new_object(call)
    bucket = await call.bucket()
    stored = await _store_body(call, bucket)
    record = await commit_object(call, bucket, stored, described, condition)
    answer = {"ETag": attributes.quoted(stored.etag), **attributes.new_version_header(record.version_id)}
    answer |= checksums.as_headers(stored.checksum) | lifecycle.expiration_header(bucket.record, record)
    return answer


async def put_part(call: Call) -> None:
    number = read.part_number(call.request.query.get("partNumber", ""))
    bucket = await call.bucket()
    upload = (await multipart.parts_of(call, bucket, limit=0)).upload
    if algorithm := upload.attributes.checksum.algorithm:
        call.body.require_checksum(checksums.algorithm_named(algorithm))
    stored = await _store_body(call, bucket)
    await commit_part(call, bucket, stored, number)
    headers = {"ETag": attributes.quoted(stored.etag), **checksums.as_headers(stored.checksum, with_type=False)}
    await call.exchange.send(200, headers)


async def _store_body(call: Call, bucket: OpenBucket) -> Stored:
    """Writes the request's body as chunks without committing, and returns its blob, ETag and checksum."""
    if "content-range" in call.request.headers:
        raise not_implemented("writing a range of an object")
    if not call.body.small:
        await call.hold(call.backend.transfers)
    blob = await call.backend.writer.write(bucket.target, call.body.stream(BODY_BYTES_MAX))
    return Stored(blob, call.body.digests.etag, call.body.digests.checksum)


async def commit_object(
    call: Call, bucket: OpenBucket, stored: Stored, described: pb.ObjectAttributes, condition: pb.WriteCondition | None
) -> pb.ObjectRecord:
    """Commits the stored blob as the request's object, and returns its record with these attributes."""
    if stored.checksum:
        described.checksum.CopyFrom(stored.checksum)

    async def send(blob: pb.Blob) -> Any:
        """Commits the blob with a PutObject call."""
        request = pb.PutObjectRequest(
            access=bucket.access,
            key=call.request.key,
            blob=blob,
            etag=stored.etag,
            attributes=described,
            condition=condition,
        )
        return await call.objects("PutObject", request)

    response: pb.PutObjectResponse = await call.backend.writer.commit(bucket.target, stored.blob, send)
    response.object.attributes.CopyFrom(described)  # the response omits attributes that the gateway knows
    return response.object


async def commit_part(call: Call, bucket: OpenBucket, stored: Stored, number: int) -> pb.PartRecord:
    async def send(blob: pb.Blob) -> Any:
        """Commits the blob with a PutPart call."""
        request = pb.PutPartRequest(
            access=bucket.access,
            key=call.request.key,
            upload_id=call.request.query["uploadId"],
            number=number,
            blob=blob,
            etag=stored.etag,
            checksum=stored.checksum,
        )
        return await call.objects("PutPart", request)

    response: pb.PutPartResponse = await call.backend.writer.commit(bucket.target, stored.blob, send)
    return response.part
