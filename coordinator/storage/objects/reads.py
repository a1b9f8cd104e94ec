"""Defines the queries that read one object or upload."""

from typing import Any, Final

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.storage.objects import records, tables
from cloudless.coordinator.storage.objects.refusals import refusal
from cloudless.coordinator.tables.view import View
from cloudless.resources.bucket.model import Bucket

EXTENTS_PER_RESPONSE: Final = 64

# Both start at the last row that begins at or before the wanted offset.
_LAYOUT: Final = """
SELECT part, start FROM object_layout WHERE bucket = ?1 AND data = ?2 AND start < ?4 AND start >= (
    SELECT max(start) FROM object_layout WHERE bucket = ?1 AND data = ?2 AND start <= ?3
) ORDER BY start LIMIT ?5"""
_EXTENTS: Final = """
SELECT e.start, e.size, e.chunk, e.stored_size, e.inline, c.position, c.name, c.node_id FROM (
    SELECT start, size, chunk, stored_size, inline FROM object_extents
    WHERE bucket = ?1 AND data = ?2 AND part = ?3 AND start < ?5 AND start + size > ?4 AND start >= (
        SELECT max(start) FROM object_extents WHERE bucket = ?1 AND data = ?2 AND part = ?3 AND start <= ?4
    ) ORDER BY start LIMIT ?6
) AS e LEFT JOIN chunk_copies AS c ON c.chunk = e.chunk ORDER BY e.start, c.position, c.node_id"""


def get_object(view: View, bucket: Bucket, key: bytes, request: pb.GetObjectRequest) -> pb.GetObjectResponse:
    """Returns a version's metadata, with its extents and parts if requested; raises if there is none."""
    if request.version_id:
        version = records.find_version(view, bucket.uid, key, request.version_id)
    else:
        version = next(iter(records.newest_versions(view, bucket.uid, key, 1)), None)
    if version is None:
        raise refusal("NoSuchVersion" if request.version_id else "NoSuchKey")
    response = pb.GetObjectResponse(object=records.object_record(bucket, version, attributes=True))
    start = request.start if request.start >= 0 else max(0, version.size + request.start)
    stop = min(request.stop or version.size, version.size)
    if request.with_extents and start < stop:
        _add_extents(response.extents, view, bucket.uid, version.data, start, stop, in_parts=version.part_count > 0)
    if request.with_parts and version.part_count:
        offset = 0
        for part in records.parts_of(view, bucket.uid, version.data):
            response.parts.append(records.part_record(part, offset))
            offset += part.size
    return response


def list_extents(view: View, bucket: Bucket, request: pb.ListExtentsRequest) -> pb.ListExtentsResponse:
    """Returns the extents of the data within the byte range, and raises NoSuchKey if there are none."""
    response = pb.ListExtentsResponse()
    _add_extents(response.extents, view, bucket.uid, request.data_id, request.start, request.stop, in_parts=True)
    if not response.extents:
        raise refusal("NoSuchKey")
    return response


def list_parts(view: View, bucket: Bucket, key: bytes, request: pb.ListPartsRequest) -> pb.ListPartsResponse:
    upload = records.existing_upload(view, bucket.uid, key, request.upload_id)
    parts = records.parts_of(view, bucket.uid, upload.data, after=request.after_number, limit=request.limit + 1)
    return pb.ListPartsResponse(
        upload=records.upload_record(upload),
        parts=map(records.part_record, parts[: request.limit]),
        truncated=len(parts) > request.limit,
    )


def _add_extents(out: Any, view: View, uid: int, data: bytes, start: int, stop: int, *, in_parts: bool) -> None:
    """Adds to `out` the first extents of a byte range, with their holders. `in_parts`: the body may have parts."""
    layout = view.query(_LAYOUT, (uid, data, start, stop, EXTENTS_PER_RESPONSE)) if in_parts else []
    for part, base in layout or [(0, 0)]:
        wanted = (max(start - base, 0), stop - base, EXTENTS_PER_RESPONSE - len(out))
        extent = None
        for at, size, chunk, stored_size, inline, position, name, node_id in view.query(
            _EXTENTS, (uid, data, part, *wanted)
        ):
            if extent is None or extent.offset != base + at:
                extent = out.add(offset=base + at, size=size, chunk=chunk, stored_size=stored_size, inline=inline)
            if position == tables.WHOLE:
                extent.holders.append(node_id)
            elif position is not None:
                if not extent.shards or (extent.shards[-1].position, extent.shards[-1].chunk) != (position, name):
                    extent.shards.add(position=position, chunk=name)
                extent.shards[-1].holders.append(node_id)
        if len(out) == EXTENTS_PER_RESPONSE:
            return
