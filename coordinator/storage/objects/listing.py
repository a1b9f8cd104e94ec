"""Lists objects, versions and uploads. A page costs at most one seek for each of its entries, whatever lies between."""

import itertools
from collections.abc import Iterator
from typing import Any, Final

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.core.disk_table import Row
from cloudless.coordinator.storage.objects import records
from cloudless.coordinator.storage.objects.commands import StoredUpload, StoredVersion
from cloudless.coordinator.tables.view import View
from cloudless.errors import InvalidArgument
from cloudless.resources.bucket.model import Bucket

# A key, and a rank or data id within it. Listings continue behind a position.
type Position = tuple[bytes, Any]

END: Final = b"\xff"  # appended to a prefix, it sorts behind all its keys: UTF-8 never has this byte
RANK_MIN: Final = -(2**63)
_RANK_MAX: Final = 1
_ROWS_AFTER_SEEK: Final = 2  # they may all belong to the next common prefix

_COLUMNS: Final = records.VERSION_COLUMNS.removesuffix(", attributes")
_BEHIND: Final = f"SELECT {_COLUMNS} FROM {{}} WHERE bucket = ?1 AND key < ?4"  # noqa: S608
_VISIBLE: Final = _BEHIND.format("objects") + " AND key >= ?2 AND (key > ?2 OR rank > ?3)"
_OTHERS: Final = _BEHIND.format("object_versions") + " AND (key, rank) > (?2, ?3)"
_OBJECTS: Final = f"{_VISIBLE} ORDER BY key LIMIT ?5"
_VERSIONS: Final = f"{_VISIBLE} UNION ALL {_OTHERS} ORDER BY key, rank LIMIT ?5"
_UPLOADS: Final = (
    "SELECT key, data, created_ms, attributes FROM object_uploads "
    "WHERE bucket = ?1 AND (key, data) > (?2, ?3) AND key < ?4 ORDER BY key, data LIMIT ?5"
)


def list_objects(view: View, bucket: Bucket, request: pb.ListObjectsRequest) -> pb.ListObjectsResponse:
    """Returns one page of objects or versions and common prefixes, with the position to continue at."""
    key = request.after_key.encode()
    rank = _rank_behind(view, bucket, key, request.after_version_id) if request.versions else _RANK_MAX
    statement = _VERSIONS if request.versions else _OBJECTS
    if request.with_attributes:
        statement = statement.replace(_COLUMNS, records.VERSION_COLUMNS)
    entries = _entries(view, statement, bucket.uid, request, (key, rank), RANK_MIN)
    page = list(itertools.islice(entries, request.limit))
    response = pb.ListObjectsResponse(truncated=next(entries, None) is not None)
    for entry in page:
        if isinstance(entry, bytes):
            response.prefixes.append(entry.decode())
        else:
            version = StoredVersion(*entry)
            response.objects.append(records.object_record(bucket, version, attributes=request.with_attributes))
    if response.truncated:
        last = page[-1]
        response.next_key = (last if isinstance(last, bytes) else last[0]).decode()
        if request.versions and not isinstance(last, bytes):
            response.next_version_id = StoredVersion(*last).version_id
    return response


def list_uploads(view: View, bucket: Bucket, request: pb.ListUploadsRequest) -> pb.ListUploadsResponse:
    """Returns one page of incomplete uploads and common prefixes, without their headers and tags."""
    after = (request.after_key.encode(), records.id_bytes(request.after_upload_id) or END)
    entries = _entries(view, _UPLOADS, bucket.uid, request, after, b"")
    page = list(itertools.islice(entries, request.limit))
    response = pb.ListUploadsResponse(truncated=next(entries, None) is not None)
    for entry in page:
        if isinstance(entry, bytes):
            response.prefixes.append(entry.decode())
        else:
            upload = response.uploads.add()
            upload.CopyFrom(records.upload_record(StoredUpload(*entry)))
            upload.attributes.ClearField("headers")
            upload.attributes.ClearField("tags")
    if response.truncated:
        last = page[-1]
        response.next_key = (last if isinstance(last, bytes) else last[0]).decode()
        response.next_upload_id = "" if isinstance(last, bytes) else last[1].hex()
    return response


def _rank_behind(view: View, bucket: Bucket, key: bytes, version_id: str) -> int:
    """Returns the rank behind which a listing continues, for a version id marker."""
    if not version_id:
        return _RANK_MAX
    if version_id == records.NULL_VERSION:
        # The place of a deleted null version is unknown. To repeat newer versions is better than to skip older ones.
        version = records.find_version(view, bucket.uid, key, version_id)
        return RANK_MIN if version is None else version.rank
    rank = records.rank_of(version_id)
    if rank is None:
        raise InvalidArgument("the version id marker is not a version id", reason="InvalidArgument")
    return rank


def _entries(
    view: View,
    statement: str,
    bucket_uid: int,
    request: pb.ListObjectsRequest | pb.ListUploadsRequest,
    after: Position,
    lowest: object,
) -> Iterator[Row | bytes]:
    """Yields the rows and common prefixes behind `after`. `lowest` is below every position within a key."""
    prefix, delimiter = request.prefix.encode(), request.delimiter.encode()

    def common_prefix(key: bytes) -> bytes:
        """Returns the key up to its first delimiter after the prefix; empty if it has none."""
        at = key.find(delimiter, len(prefix)) if delimiter and key.startswith(prefix) else -1
        return b"" if at < 0 else key[: at + len(delimiter)]

    if common := common_prefix(after[0]):
        after = (common + END, lowest)
    after = max(after, (prefix, lowest))
    count = _ROWS_AFTER_SEEK if delimiter else request.limit + 1
    while True:
        rows = view.query(statement, (bucket_uid, *after, prefix + END, count))
        for row in rows:
            if row[0] < after[0]:
                continue
            common = common_prefix(row[0])
            after = (common + END, lowest) if common else row[:2]
            yield common or row
        if len(rows) < count:
            return
        count = _ROWS_AFTER_SEEK if common else min(4 * count, request.limit + 1)
