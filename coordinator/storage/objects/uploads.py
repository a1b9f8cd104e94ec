"""Decides the writes of multipart uploads, as `writes` does those of objects.

An upload's id is the data id of the object that it becomes, so completing it moves no extents.
"""

import hashlib
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.storage.objects import records, tables, writes
from cloudless.coordinator.storage.objects.commands import (
    PARTS_MAX,
    PackedBlob,
    PartRange,
    PartStart,
    StoredPart,
    StoredUpload,
    StoredVersion,
)
from cloudless.coordinator.storage.objects.draft import ObjectEdits
from cloudless.coordinator.storage.objects.refusals import refusal
from cloudless.core.quick import replace

PART_BYTES_MIN: Final = 5 * 2**20
_REPEAT_DEPTH: Final = 100  # versions among which a repeated completion looks for its object


def create_upload(draft: ObjectEdits, key: bytes, attributes: bytes) -> pb.CreateUploadResponse:
    upload = StoredUpload(key, draft.new_data_id(), draft.now_ms, attributes)
    draft.fields["started_upload"], draft.uploads = upload, 1
    return pb.CreateUploadResponse(upload=records.upload_record(upload))


def put_part(draft: ObjectEdits, key: bytes, upload_id: str, part: StoredPart, blob: PackedBlob) -> pb.PutPartResponse:
    """Adds the part and its blob to an existing upload, replacing any part with that number."""
    data = records.existing_upload(draft.view, draft.bucket.uid, key, upload_id).data
    writes.add_blob(draft, replace(blob, data=data, part=part.part))
    row = draft.view.get(tables.PARTS, (draft.bucket.uid, data, part.part))
    draft.size_bytes = part.size - (0 if row is None else StoredPart(*row[1:]).size)
    draft.fields["part"] = part = replace(part, data=data, modified_ms=draft.now_ms)
    return pb.PutPartResponse(part=records.part_record(part))


def abort_upload(draft: ObjectEdits, key: bytes, upload_id: str) -> pb.AbortUploadResponse:
    """Ends the upload, and moves all of its parts to the trash."""
    upload = records.existing_upload(draft.view, draft.bucket.uid, key, upload_id)
    _end(draft, upload, records.parts_of(draft.view, draft.bucket.uid, upload.data))
    draft.trash.append(PartRange(upload.data, 0, PARTS_MAX))
    return pb.AbortUploadResponse()


def complete_upload(
    draft: ObjectEdits,
    key: bytes,
    upload_id: str,
    listed: Sequence[pb.PartRecord],
    checksum: bytes,
    condition: pb.WriteCondition,
) -> pb.CompleteUploadResponse:
    """Turns the listed parts into a new version and trashes the others; a repeat returns that version."""
    upload = records.find_upload(draft.view, draft.bucket.uid, key, upload_id)
    if upload is None:
        version = _completed(draft, key, records.id_bytes(upload_id), listed)
        return pb.CompleteUploadResponse(object=records.object_record(draft.bucket, version))
    uploaded = records.parts_of(draft.view, draft.bucket.uid, upload.data)
    parts = _chosen(uploaded, listed)
    if any(part.size < PART_BYTES_MIN for part in parts[:-1]):
        raise refusal("EntityTooSmall")
    writes.check_condition(draft, key, condition)
    _end(draft, upload, uploaded)
    draft.trash += _unused(uploaded, parts)
    layout, size = [], 0
    for part in parts:
        if part.size:
            layout.append(PartStart(part.part, size))
        size += part.size
    draft.fields["layout"] = tuple(layout)
    attributes = pb.ObjectAttributes.FromString(upload.attributes)
    attributes.ClearField("checksum")
    version = StoredVersion(
        key,
        data=upload.data,
        size=size,
        etag=_etag(parts),
        part_count=len(parts),
        checksum=checksum,
        attributes=attributes.SerializeToString(deterministic=True),
    )
    return pb.CompleteUploadResponse(object=records.object_record(draft.bucket, draft.add_version(version)))


def _end(draft: ObjectEdits, upload: StoredUpload, uploaded: Sequence[StoredPart]) -> None:
    """Ends the upload in the draft, and subtracts it and its parts from the usage."""
    draft.fields["ended_upload"] = StoredUpload(upload.key, upload.data)
    draft.uploads, draft.size_bytes = -1, -sum(part.size for part in uploaded)


def _completed(draft: ObjectEdits, key: bytes, data: bytes, listed: Sequence[pb.PartRecord]) -> StoredVersion:
    """Returns the object that an earlier completion with the same parts made. Raises NoSuchUpload or InvalidPart."""
    for version in records.newest_versions(draft.view, draft.bucket.uid, key, _REPEAT_DEPTH):
        if version.data == data and version.part_count:
            if len(_chosen(records.parts_of(draft.view, draft.bucket.uid, data), listed)) != version.part_count:
                raise refusal("InvalidPart")
            return version
    raise refusal("NoSuchUpload")


def _chosen(uploaded: Sequence[StoredPart], listed: Sequence[pb.PartRecord]) -> list[StoredPart]:
    """Returns the uploaded parts that `listed` names. Raises InvalidPart if one is absent or differs."""
    by_number = {part.part: part for part in uploaded}
    parts = []
    for wanted in listed:
        part = by_number.get(wanted.number)
        if part is None or part.etag != wanted.etag:
            raise refusal("InvalidPart")
        if wanted.checksum.value and wanted.checksum.value != pb.Checksum.FromString(part.checksum).value:
            raise refusal("InvalidPart")
        parts.append(part)
    return parts


def _unused(uploaded: Sequence[StoredPart], chosen: Sequence[StoredPart]) -> list[PartRange]:
    """Returns the ranges of uploaded parts that were not chosen."""
    used = {part.part for part in chosen}
    ranges: list[PartRange] = []
    in_range = False
    for part in uploaded:
        if part.part not in used:
            ranges.append(PartRange(part.data, ranges.pop().first_part if in_range else part.part, part.part))
        in_range = part.part not in used
    return ranges


def _etag(parts: Sequence[StoredPart]) -> str:
    """Returns the multipart ETag: the MD5 of the parts' MD5 digests, a hyphen and their count."""
    digests = bytes.fromhex("".join(part.etag for part in parts))
    return f"{hashlib.md5(digests, usedforsecurity=False).hexdigest()}-{len(parts)}"
