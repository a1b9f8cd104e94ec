"""Decides writes of objects by S3's rules. A function edits its `ObjectEdits` and returns the response, or refuses."""

import struct
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.storage.core.object_store import INLINE_OBJECT_BYTES_MAX
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.objects import limits, records
from cloudless.coordinator.storage.objects.commands import PackedBlob, StoredVersion
from cloudless.coordinator.storage.objects.draft import BatchContext, ObjectEdits
from cloudless.coordinator.storage.objects.refusals import refusal
from cloudless.core.quick import replace
from cloudless.core.storage.chunk_placement import write_quorum
from cloudless.errors import InvalidArgument
from cloudless.resources.bucket.model import Bucket

_SETTINGS_CACHED_MS: Final = 120_000  # longer than a gateway keeps a bucket's settings


def required_copies(bucket: Bucket, ticket: int, context: BatchContext) -> int:
    """Returns the copies that a chunk needs for a commit: the write quorum, or one if the upload may have followed an
    earlier replication factor. Repair then adds the others."""
    recently = bucket.revision > ticket or context.now_ms < bucket.updated_at_ms + _SETTINGS_CACHED_MS
    if recently and bucket.revision != bucket.uid:
        return 1
    return write_quorum(bucket.spec.replication_factor, context.holders.values())


def add_blob(draft: ObjectEdits, blob: PackedBlob) -> None:
    """Checks a blob's ticket, copies and inline data, and adds it to the draft without copies that may be gone
    already."""
    if blob.ticket > draft.context.applied_index:
        raise refusal("InvalidTicket")
    known = [_still_holds(node_id, blob.ticket, draft.context) for node_id in blob.nodes]
    if not all(known):
        extents = []
        for extent in blob.extents:
            positions = [at for (at,) in struct.iter_unpack(">H", extent.holders) if known[at]]
            extents.append(replace(extent, holders=limits.pack_positions(positions)))
        blob = replace(blob, extents=tuple(extents))
    if blob.nodes:
        required = required_copies(draft.bucket, blob.ticket, draft.context)
        if any(extent.chunk and len(extent.holders) // 2 < required for extent in blob.extents):
            raise refusal("TooFewCopies")
    draft.inline_bytes = sum(len(extent.inline) for extent in blob.extents)
    small_object = blob.part == 0 and len(blob.extents) == 1 and blob.extents[0].size <= INLINE_OBJECT_BYTES_MAX
    if draft.inline_bytes and not small_object:
        raise refusal("InlineRefused")
    draft.fields["blob"] = blob


def _still_holds(node_id: str, ticket: int, context: BatchContext) -> bool:
    """Returns False if the node was removed during the upload, or its disk was replaced."""
    record = storage_node(context.state, node_id)
    return node_id in context.holders and (record is None or record.disk_index <= ticket)


def check_condition(draft: ObjectEdits, key: bytes, condition: pb.WriteCondition) -> None:
    """Raises PreconditionFailed or NoSuchKey if the latest version fails If-Match or If-None-Match."""
    latest = draft.history(key).latest()
    matching = ("*", latest.etag) if latest is not None and latest.visible else ()
    if condition.if_match and condition.if_match not in matching:
        raise refusal("PreconditionFailed" if matching else "NoSuchKey")
    if condition.if_none_match in matching:
        raise refusal("PreconditionFailed")


def put_object(
    draft: ObjectEdits, version: StoredVersion, blob: PackedBlob, condition: pb.WriteCondition
) -> pb.PutObjectResponse:
    check_condition(draft, version.key, condition)
    data = draft.new_data_id()
    add_blob(draft, replace(blob, data=data))
    added = draft.add_version(replace(version, data=data))
    return pb.PutObjectResponse(object=records.object_record(draft.bucket, added))


def tag_object(draft: ObjectEdits, key: bytes, request: pb.TagObjectRequest) -> pb.TagObjectResponse:
    """Replaces the tags of an object version, or sets its public-read flag if the request has one."""
    history, version_id = draft.history(key), request.version_id
    version = history.find(version_id) if version_id else history.latest()
    if version is None:
        raise refusal("NoSuchVersion" if version_id else "NoSuchKey")
    if not version.data:
        raise refusal("MethodNotAllowed")
    attributes = pb.ObjectAttributes.FromString(version.attributes)
    if request.HasField("public_read"):
        attributes.public_read = request.public_read
    else:
        del attributes.tags[:]
        attributes.tags.extend(request.tags)
    history.update(replace(version, attributes=limits.attribute_bytes(attributes)))
    return pb.TagObjectResponse(version_id=records.shown_version_id(draft.bucket, version.version_id))


def delete_objects(draft: ObjectEdits, deletions: Sequence[pb.ObjectDeletion]) -> pb.DeleteObjectsResponse:
    return pb.DeleteObjectsResponse(results=[_delete(draft, deletion) for deletion in deletions])


def _delete(draft: ObjectEdits, deletion: pb.ObjectDeletion) -> pb.DeletionResult:
    """Removes the named version or deletes the latest, and returns the result, which may be an error."""
    try:
        key = limits.key_bytes(deletion.key)
    except InvalidArgument as error:
        return pb.DeletionResult(error=error.reason)
    history = draft.history(key)
    version = history.find(deletion.version_id) if deletion.version_id else history.latest()
    if version is None:
        conditional = deletion.if_match or deletion.HasField("if_size") or deletion.HasField("if_modified_at_s")
        if deletion.version_id or conditional:
            return pb.DeletionResult(version_id=deletion.version_id[:64])
    elif not _matches(version, deletion):
        return pb.DeletionResult(error="PreconditionFailed")
    elif deletion.version_id:
        history.remove(version)
        return pb.DeletionResult(delete_marker=not version.data, version_id=version.version_id)
    marker = delete_latest(draft, key)
    return (
        pb.DeletionResult() if marker is None else pb.DeletionResult(delete_marker=True, version_id=marker.version_id)
    )


def delete_latest(draft: ObjectEdits, key: bytes) -> StoredVersion | None:
    """Deletes a key's latest version. If the bucket has or had versioning, adds and returns a delete marker instead."""
    if draft.bucket.spec.versioning:
        return draft.add_version(StoredVersion(key))
    history = draft.history(key)
    if (latest := history.latest()) is not None:
        history.remove(latest)
    return None


def _matches(version: StoredVersion, deletion: pb.ObjectDeletion) -> bool:
    """Returns whether the version meets the deletion's conditions on ETag, size and time."""
    return (
        deletion.if_match in ("", "*", version.etag)
        and (not deletion.HasField("if_size") or deletion.if_size == version.size)
        and (not deletion.HasField("if_modified_at_s") or deletion.if_modified_at_s == version.modified_ms // 1000)
    )
