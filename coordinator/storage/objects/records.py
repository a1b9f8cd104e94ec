"""Looks up single rows, and converts them to the messages of the API."""

from typing import Final

from cloudless.api.v1.object_pb2 import ObjectRecord, PartRecord, UploadRecord
from cloudless.coordinator.storage.objects import tables
from cloudless.coordinator.storage.objects.commands import PARTS_MAX, StoredPart, StoredUpload, StoredVersion
from cloudless.coordinator.storage.objects.refusals import refusal
from cloudless.coordinator.tables.view import View
from cloudless.resources.bucket.model import Bucket

NULL_VERSION: Final = "null"
DATA_ID_BYTES: Final = 16
VERSION_COLUMNS: Final = ", ".join(list(tables.OBJECTS.columns)[1:])

_OF_KEY: Final = f"SELECT {VERSION_COLUMNS} FROM {{}} WHERE bucket = ?1 AND key = ?2"  # noqa: S608
_VISIBLE, _OTHERS = _OF_KEY.format("objects"), _OF_KEY.format("object_versions")
_NEWEST: Final = f"{_VISIBLE} UNION ALL SELECT * FROM ({_OTHERS} ORDER BY rank LIMIT ?3) LIMIT ?3"  # noqa: S608
# Without statistics, SQLite would scan the key's versions by the primary key.
_BY_ID: Final = _OF_KEY.format('object_versions INDEXED BY "object_versions:bucket,key,version_id"')
_VERSION: Final = f"{_VISIBLE} AND version_id = ?3 UNION ALL {_BY_ID} AND version_id = ?3 LIMIT 1"


def newest_versions(view: View, bucket_uid: int, key: bytes, count: int) -> list[StoredVersion]:
    return [StoredVersion(*row) for row in view.query(_NEWEST, (bucket_uid, key, count))]


def find_version(view: View, bucket_uid: int, key: bytes, version_id: str) -> StoredVersion | None:
    rows = view.query(_VERSION, (bucket_uid, key, version_id))
    return StoredVersion(*rows[0]) if rows else None


def version_id_of(rank: int, request: bytes) -> str:
    """Builds a version id. It has the rank, so that a listing can continue behind a version that was deleted
    meanwhile."""
    return f"{-rank:016x}{request[:8].hex():0<16}"


def rank_of(version_id: str) -> int | None:
    """Returns the rank in a version id; None if no version can have had this id, and for the null version."""
    raw = id_bytes(version_id)
    return -int.from_bytes(raw[:8]) if raw and raw[0] < 0x80 else None


def id_bytes(text: str) -> bytes:
    """Decodes an upload id or a version id. Empty if it is malformed."""
    try:
        raw = bytes.fromhex(text)
    except ValueError:
        return b""
    return raw if len(raw) == DATA_ID_BYTES and raw.hex() == text else b""


def find_upload(view: View, bucket_uid: int, key: bytes, upload_id: str) -> StoredUpload | None:
    row = view.get(tables.UPLOADS, (bucket_uid, key, id_bytes(upload_id)))
    return None if row is None else StoredUpload(*row[1:])


def existing_upload(view: View, bucket_uid: int, key: bytes, upload_id: str) -> StoredUpload:
    """Returns the multipart upload, or raises NoSuchUpload."""
    upload = find_upload(view, bucket_uid, key, upload_id)
    if upload is None:
        raise refusal("NoSuchUpload")
    return upload


def parts_of(view: View, bucket_uid: int, data: bytes, *, after: int = 0, limit: int = PARTS_MAX) -> list[StoredPart]:
    """Returns up to `limit` parts of the data with numbers above `after`, in order."""
    rows = view.query(
        "SELECT data, part, size, etag, modified_ms, checksum FROM object_parts "
        "WHERE bucket = ? AND data = ? AND part > ? ORDER BY part LIMIT ?",
        (bucket_uid, data, after, limit),
    )
    return [StoredPart(*row) for row in rows]


def shown_version_id(bucket: Bucket, version_id: str) -> str:
    return version_id if bucket.spec.versioning or version_id != NULL_VERSION else ""


def object_record(bucket: Bucket, version: StoredVersion, *, attributes: bool = False) -> ObjectRecord:
    record = ObjectRecord(
        key=version.key.decode(),
        version_id=shown_version_id(bucket, version.version_id),
        latest=not version.replaced_ms,
        delete_marker=not version.data,
        size=version.size,
        etag=version.etag,
        modified_at_ms=version.modified_ms,
        part_count=version.part_count,
        data_id=version.data,
    )
    if attributes:
        record.attributes.MergeFromString(version.attributes)
    if version.checksum:
        record.attributes.checksum.MergeFromString(version.checksum)
    return record


def part_record(part: StoredPart, offset: int = 0) -> PartRecord:
    record = PartRecord(
        number=part.part, size=part.size, etag=part.etag, modified_at_ms=part.modified_ms, offset=offset
    )
    if part.checksum:
        record.checksum.MergeFromString(part.checksum)
    return record


def upload_record(upload: StoredUpload) -> UploadRecord:
    record = UploadRecord(key=upload.key.decode(), upload_id=upload.data.hex(), created_at_ms=upload.created_ms)
    record.attributes.MergeFromString(upload.attributes)
    return record
