# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BucketUsage(_message.Message):
    __slots__ = ("bucket_uid", "objects", "versions", "uploads", "size_bytes", "inline_bytes")
    BUCKET_UID_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    UPLOADS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    INLINE_BYTES_FIELD_NUMBER: _ClassVar[int]
    bucket_uid: int
    objects: int
    versions: int
    uploads: int
    size_bytes: int
    inline_bytes: int
    def __init__(self, bucket_uid: _Optional[int] = ..., objects: _Optional[int] = ..., versions: _Optional[int] = ..., uploads: _Optional[int] = ..., size_bytes: _Optional[int] = ..., inline_bytes: _Optional[int] = ...) -> None: ...

class ChangedKeys(_message.Message):
    __slots__ = ("index", "digests")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    index: int
    digests: bytes
    def __init__(self, index: _Optional[int] = ..., digests: _Optional[bytes] = ...) -> None: ...

class ObjectLedger(_message.Message):
    __slots__ = ("horizon", "references_index", "window_start", "window", "expiry_time_ms")
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_INDEX_FIELD_NUMBER: _ClassVar[int]
    WINDOW_START_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    horizon: int
    references_index: int
    window_start: int
    window: _containers.RepeatedCompositeFieldContainer[ChangedKeys]
    expiry_time_ms: int
    def __init__(self, horizon: _Optional[int] = ..., references_index: _Optional[int] = ..., window_start: _Optional[int] = ..., window: _Optional[_Iterable[_Union[ChangedKeys, _Mapping]]] = ..., expiry_time_ms: _Optional[int] = ...) -> None: ...

class StoredVersion(_message.Message):
    __slots__ = ("key", "rank", "version_id", "data", "size", "etag", "modified_ms", "replaced_ms", "part_count", "checksum", "attributes")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANK_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    MODIFIED_MS_FIELD_NUMBER: _ClassVar[int]
    REPLACED_MS_FIELD_NUMBER: _ClassVar[int]
    PART_COUNT_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    rank: int
    version_id: str
    data: bytes
    size: int
    etag: str
    modified_ms: int
    replaced_ms: int
    part_count: int
    checksum: bytes
    attributes: bytes
    def __init__(self, key: _Optional[bytes] = ..., rank: _Optional[int] = ..., version_id: _Optional[str] = ..., data: _Optional[bytes] = ..., size: _Optional[int] = ..., etag: _Optional[str] = ..., modified_ms: _Optional[int] = ..., replaced_ms: _Optional[int] = ..., part_count: _Optional[int] = ..., checksum: _Optional[bytes] = ..., attributes: _Optional[bytes] = ...) -> None: ...

class VersionKey(_message.Message):
    __slots__ = ("key", "rank", "visible")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RANK_FIELD_NUMBER: _ClassVar[int]
    VISIBLE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    rank: int
    visible: bool
    def __init__(self, key: _Optional[bytes] = ..., rank: _Optional[int] = ..., visible: _Optional[bool] = ...) -> None: ...

class StoredUpload(_message.Message):
    __slots__ = ("key", "data", "created_ms", "attributes")
    KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    data: bytes
    created_ms: int
    attributes: bytes
    def __init__(self, key: _Optional[bytes] = ..., data: _Optional[bytes] = ..., created_ms: _Optional[int] = ..., attributes: _Optional[bytes] = ...) -> None: ...

class StoredPart(_message.Message):
    __slots__ = ("data", "part", "size", "etag", "modified_ms", "checksum")
    DATA_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    MODIFIED_MS_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    part: int
    size: int
    etag: str
    modified_ms: int
    checksum: bytes
    def __init__(self, data: _Optional[bytes] = ..., part: _Optional[int] = ..., size: _Optional[int] = ..., etag: _Optional[str] = ..., modified_ms: _Optional[int] = ..., checksum: _Optional[bytes] = ...) -> None: ...

class PackedExtent(_message.Message):
    __slots__ = ("size", "chunk", "stored_size", "holders", "inline")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    STORED_SIZE_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    INLINE_FIELD_NUMBER: _ClassVar[int]
    size: int
    chunk: bytes
    stored_size: int
    holders: bytes
    inline: bytes
    def __init__(self, size: _Optional[int] = ..., chunk: _Optional[bytes] = ..., stored_size: _Optional[int] = ..., holders: _Optional[bytes] = ..., inline: _Optional[bytes] = ...) -> None: ...

class PackedBlob(_message.Message):
    __slots__ = ("data", "part", "ticket", "nodes", "extents")
    DATA_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    EXTENTS_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    part: int
    ticket: int
    nodes: _containers.RepeatedScalarFieldContainer[str]
    extents: _containers.RepeatedCompositeFieldContainer[PackedExtent]
    def __init__(self, data: _Optional[bytes] = ..., part: _Optional[int] = ..., ticket: _Optional[int] = ..., nodes: _Optional[_Iterable[str]] = ..., extents: _Optional[_Iterable[_Union[PackedExtent, _Mapping]]] = ...) -> None: ...

class PartStart(_message.Message):
    __slots__ = ("part", "start")
    PART_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    part: int
    start: int
    def __init__(self, part: _Optional[int] = ..., start: _Optional[int] = ...) -> None: ...

class PartRange(_message.Message):
    __slots__ = ("data", "first_part", "last_part")
    DATA_FIELD_NUMBER: _ClassVar[int]
    FIRST_PART_FIELD_NUMBER: _ClassVar[int]
    LAST_PART_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    first_part: int
    last_part: int
    def __init__(self, data: _Optional[bytes] = ..., first_part: _Optional[int] = ..., last_part: _Optional[int] = ...) -> None: ...

class ObjectChange(_message.Message):
    __slots__ = ("request", "response", "error", "digests", "namespace", "bucket", "bucket_revision", "usage", "removed_versions", "versions", "started_upload", "ended_upload", "layout", "part", "blob", "trash")
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    BUCKET_REVISION_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    REMOVED_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    STARTED_UPLOAD_FIELD_NUMBER: _ClassVar[int]
    ENDED_UPLOAD_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    BLOB_FIELD_NUMBER: _ClassVar[int]
    TRASH_FIELD_NUMBER: _ClassVar[int]
    request: bytes
    response: bytes
    error: str
    digests: bytes
    namespace: str
    bucket: str
    bucket_revision: int
    usage: BucketUsage
    removed_versions: _containers.RepeatedCompositeFieldContainer[VersionKey]
    versions: _containers.RepeatedCompositeFieldContainer[StoredVersion]
    started_upload: StoredUpload
    ended_upload: StoredUpload
    layout: _containers.RepeatedCompositeFieldContainer[PartStart]
    part: StoredPart
    blob: PackedBlob
    trash: _containers.RepeatedCompositeFieldContainer[PartRange]
    def __init__(self, request: _Optional[bytes] = ..., response: _Optional[bytes] = ..., error: _Optional[str] = ..., digests: _Optional[bytes] = ..., namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., bucket_revision: _Optional[int] = ..., usage: _Optional[_Union[BucketUsage, _Mapping]] = ..., removed_versions: _Optional[_Iterable[_Union[VersionKey, _Mapping]]] = ..., versions: _Optional[_Iterable[_Union[StoredVersion, _Mapping]]] = ..., started_upload: _Optional[_Union[StoredUpload, _Mapping]] = ..., ended_upload: _Optional[_Union[StoredUpload, _Mapping]] = ..., layout: _Optional[_Iterable[_Union[PartStart, _Mapping]]] = ..., part: _Optional[_Union[StoredPart, _Mapping]] = ..., blob: _Optional[_Union[PackedBlob, _Mapping]] = ..., trash: _Optional[_Iterable[_Union[PartRange, _Mapping]]] = ...) -> None: ...

class ChangeObjects(_message.Message):
    __slots__ = ("read_index", "inline_budget_bytes", "changes")
    READ_INDEX_FIELD_NUMBER: _ClassVar[int]
    INLINE_BUDGET_BYTES_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    read_index: int
    inline_budget_bytes: int
    changes: _containers.RepeatedCompositeFieldContainer[ObjectChange]
    def __init__(self, read_index: _Optional[int] = ..., inline_budget_bytes: _Optional[int] = ..., changes: _Optional[_Iterable[_Union[ObjectChange, _Mapping]]] = ...) -> None: ...

class StoredTrash(_message.Message):
    __slots__ = ("entry", "number", "bucket", "data", "first_part", "last_part")
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    FIRST_PART_FIELD_NUMBER: _ClassVar[int]
    LAST_PART_FIELD_NUMBER: _ClassVar[int]
    entry: int
    number: int
    bucket: int
    data: bytes
    first_part: int
    last_part: int
    def __init__(self, entry: _Optional[int] = ..., number: _Optional[int] = ..., bucket: _Optional[int] = ..., data: _Optional[bytes] = ..., first_part: _Optional[int] = ..., last_part: _Optional[int] = ...) -> None: ...

class TrashRelease(_message.Message):
    __slots__ = ("trash", "through_part", "inline_bytes")
    TRASH_FIELD_NUMBER: _ClassVar[int]
    THROUGH_PART_FIELD_NUMBER: _ClassVar[int]
    INLINE_BYTES_FIELD_NUMBER: _ClassVar[int]
    trash: StoredTrash
    through_part: int
    inline_bytes: int
    def __init__(self, trash: _Optional[_Union[StoredTrash, _Mapping]] = ..., through_part: _Optional[int] = ..., inline_bytes: _Optional[int] = ...) -> None: ...

class EmptyObjectTrash(_message.Message):
    __slots__ = ("read_index", "releases", "receipts_through")
    READ_INDEX_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_THROUGH_FIELD_NUMBER: _ClassVar[int]
    read_index: int
    releases: _containers.RepeatedCompositeFieldContainer[TrashRelease]
    receipts_through: int
    def __init__(self, read_index: _Optional[int] = ..., releases: _Optional[_Iterable[_Union[TrashRelease, _Mapping]]] = ..., receipts_through: _Optional[int] = ...) -> None: ...

class PurgeBucketRows(_message.Message):
    __slots__ = ("bucket_uid", "limit", "last")
    BUCKET_UID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    bucket_uid: int
    limit: int
    last: bool
    def __init__(self, bucket_uid: _Optional[int] = ..., limit: _Optional[int] = ..., last: _Optional[bool] = ...) -> None: ...

class SetExpiryTime(_message.Message):
    __slots__ = ("time_ms",)
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    time_ms: int
    def __init__(self, time_ms: _Optional[int] = ...) -> None: ...
