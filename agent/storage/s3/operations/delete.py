"""Implements DeleteObject and DeleteObjects."""

from datetime import UTC, datetime
from typing import Any, Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import STATUS, S3Error, not_implemented
from cloudless.agent.storage.s3.operations import attributes, conditions
from cloudless.agent.storage.s3.request import check_names, http_date_s, number
from cloudless.api.v1 import object_pb2 as pb

BATCH_MAX: Final = 1000
_MESSAGES: Final = {"PreconditionFailed": "the object does not meet the condition of the deletion"}


async def one(call: Call) -> None:
    """Serves DeleteObject: deletes one object or version, subject to its conditions."""
    headers = call.request.headers
    if "if-none-match" in headers or "if-unmodified-since" in headers:
        raise not_implemented("If-None-Match or If-Unmodified-Since on a deletion")
    if_match = conditions.one_etag(headers, "if-match")
    deletion = pb.ObjectDeletion(key=call.request.key, version_id=call.version_id, if_match=if_match)
    if (size := headers.get("x-amz-if-match-size")) is not None:
        deletion.if_size = number(size, "x-amz-if-match-size")
    if (modified := headers.get("x-amz-if-match-last-modified-time")) is not None:
        deletion.if_modified_at_s = _seconds(modified)
    [result] = await _delete(call, [deletion])
    if result.error:
        raise S3Error(result.error if result.error in STATUS else "InternalError", _error_message(result.error))
    marker = {"x-amz-delete-marker": "true"} if result.delete_marker else {}
    await call.exchange.send(204, marker | attributes.version_header(result.version_id))


async def many(call: Call) -> None:
    """Serves DeleteObjects: deletes the listed objects, and replies with a result for each."""
    deletions, quiet = await call.parse_body(parse_deletions)
    deleted: list[dict[str, Any]] = []
    errors: list[dict[str, Any]] = []
    for deletion, result in zip(deletions, await _delete(call, deletions), strict=True):
        named = {"Key": deletion.key, "VersionId": deletion.version_id or None}
        if result.error:
            errors.append({**named, "Code": result.error, "Message": _error_message(result.error)})
        elif not quiet:
            marker = {"DeleteMarker": True, "DeleteMarkerVersionId": result.version_id}
            deleted.append({**named, **marker} if result.delete_marker else named)
    await call.reply("DeleteResult", {"Deleted": deleted, "Error": errors})


def parse_deletions(data: bytes) -> tuple[list[pb.ObjectDeletion], bool]:
    """Returns the requested deletions, and whether only failures are to be reported. Raises S3Error."""
    document = documents.parse(data, "Delete", "Object", "Quiet")
    nodes = document.nodes("Object", "Key", "VersionId", "ETag", "LastModifiedTime", "Size")
    if not 1 <= len(nodes) <= BATCH_MAX:
        raise documents.malformed(f"it must list 1 to {BATCH_MAX} objects")
    deletions = []
    for node in nodes:
        if not (key := node.text("Key")):
            raise documents.malformed("a key is empty")
        check_names(bucket="", key=key)
        etag = node.text("ETag", "").strip('"')
        deletions.append(deletion := pb.ObjectDeletion(key=key, version_id=node.text("VersionId", ""), if_match=etag))
        if "Size" in node:
            deletion.if_size = node.integer("Size")
        if "LastModifiedTime" in node:
            deletion.if_modified_at_s = _seconds(node.text("LastModifiedTime"))
    return deletions, document.text("Quiet", "").strip().lower() == "true"


async def _delete(call: Call, deletions: list[pb.ObjectDeletion]) -> list[pb.DeletionResult]:
    request = pb.DeleteObjectsRequest(access=(await call.bucket()).access, objects=deletions)
    return list((await call.objects("DeleteObjects", request)).results)


def _error_message(code: str) -> str:
    return _MESSAGES.get(code, f"the object was not deleted: {code}")


def _seconds(text: str) -> int:
    """Parses an HTTP or ISO 8601 date into Unix seconds. Raises S3Error."""
    if (seconds := http_date_s(text)) is not None:
        return seconds
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise S3Error("InvalidArgument", "the time of last modification must be an HTTP or ISO 8601 date") from None
    return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())
