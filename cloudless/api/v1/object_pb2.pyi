# mypy: ignore-errors
from cloudless.api.v1 import bucket_pb2 as _bucket_pb2
from cloudless.api.v1 import s3_gateway_pb2 as _s3_gateway_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Extent(_message.Message):
    __slots__ = ("offset", "size", "chunk", "stored_size", "holders", "shards", "inline")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    STORED_SIZE_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    INLINE_FIELD_NUMBER: _ClassVar[int]
    offset: int
    size: int
    chunk: bytes
    stored_size: int
    holders: _containers.RepeatedScalarFieldContainer[str]
    shards: _containers.RepeatedCompositeFieldContainer[Shard]
    inline: bytes
    def __init__(self, offset: _Optional[int] = ..., size: _Optional[int] = ..., chunk: _Optional[bytes] = ..., stored_size: _Optional[int] = ..., holders: _Optional[_Iterable[str]] = ..., shards: _Optional[_Iterable[_Union[Shard, _Mapping]]] = ..., inline: _Optional[bytes] = ...) -> None: ...

class Shard(_message.Message):
    __slots__ = ("position", "chunk", "holders")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    position: int
    chunk: bytes
    holders: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, position: _Optional[int] = ..., chunk: _Optional[bytes] = ..., holders: _Optional[_Iterable[str]] = ...) -> None: ...

class Blob(_message.Message):
    __slots__ = ("size", "ticket", "extents")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    EXTENTS_FIELD_NUMBER: _ClassVar[int]
    size: int
    ticket: int
    extents: _containers.RepeatedCompositeFieldContainer[Extent]
    def __init__(self, size: _Optional[int] = ..., ticket: _Optional[int] = ..., extents: _Optional[_Iterable[_Union[Extent, _Mapping]]] = ...) -> None: ...

class Checksum(_message.Message):
    __slots__ = ("algorithm", "value", "composite")
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    COMPOSITE_FIELD_NUMBER: _ClassVar[int]
    algorithm: str
    value: str
    composite: bool
    def __init__(self, algorithm: _Optional[str] = ..., value: _Optional[str] = ..., composite: _Optional[bool] = ...) -> None: ...

class ObjectAttributes(_message.Message):
    __slots__ = ("headers", "tags", "checksum", "public_read")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_READ_FIELD_NUMBER: _ClassVar[int]
    headers: _containers.ScalarMap[str, str]
    tags: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.BucketTag]
    checksum: Checksum
    public_read: bool
    def __init__(self, headers: _Optional[_Mapping[str, str]] = ..., tags: _Optional[_Iterable[_Union[_bucket_pb2.BucketTag, _Mapping]]] = ..., checksum: _Optional[_Union[Checksum, _Mapping]] = ..., public_read: _Optional[bool] = ...) -> None: ...

class ObjectRecord(_message.Message):
    __slots__ = ("key", "version_id", "latest", "delete_marker", "size", "etag", "modified_at_ms", "attributes", "part_count", "data_id")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    DELETE_MARKER_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    MODIFIED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    PART_COUNT_FIELD_NUMBER: _ClassVar[int]
    DATA_ID_FIELD_NUMBER: _ClassVar[int]
    key: str
    version_id: str
    latest: bool
    delete_marker: bool
    size: int
    etag: str
    modified_at_ms: int
    attributes: ObjectAttributes
    part_count: int
    data_id: bytes
    def __init__(self, key: _Optional[str] = ..., version_id: _Optional[str] = ..., latest: _Optional[bool] = ..., delete_marker: _Optional[bool] = ..., size: _Optional[int] = ..., etag: _Optional[str] = ..., modified_at_ms: _Optional[int] = ..., attributes: _Optional[_Union[ObjectAttributes, _Mapping]] = ..., part_count: _Optional[int] = ..., data_id: _Optional[bytes] = ...) -> None: ...

class PartRecord(_message.Message):
    __slots__ = ("number", "size", "etag", "checksum", "modified_at_ms", "offset")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    MODIFIED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    number: int
    size: int
    etag: str
    checksum: Checksum
    modified_at_ms: int
    offset: int
    def __init__(self, number: _Optional[int] = ..., size: _Optional[int] = ..., etag: _Optional[str] = ..., checksum: _Optional[_Union[Checksum, _Mapping]] = ..., modified_at_ms: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class WriteCondition(_message.Message):
    __slots__ = ("if_match", "if_none_match")
    IF_MATCH_FIELD_NUMBER: _ClassVar[int]
    IF_NONE_MATCH_FIELD_NUMBER: _ClassVar[int]
    if_match: str
    if_none_match: str
    def __init__(self, if_match: _Optional[str] = ..., if_none_match: _Optional[str] = ...) -> None: ...

class GetObjectRequest(_message.Message):
    __slots__ = ("access", "key", "version_id", "with_extents", "start", "stop", "with_parts")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    WITH_EXTENTS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    WITH_PARTS_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    version_id: str
    with_extents: bool
    start: int
    stop: int
    with_parts: bool
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., version_id: _Optional[str] = ..., with_extents: _Optional[bool] = ..., start: _Optional[int] = ..., stop: _Optional[int] = ..., with_parts: _Optional[bool] = ...) -> None: ...

class GetObjectResponse(_message.Message):
    __slots__ = ("object", "extents", "parts")
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    EXTENTS_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    object: ObjectRecord
    extents: _containers.RepeatedCompositeFieldContainer[Extent]
    parts: _containers.RepeatedCompositeFieldContainer[PartRecord]
    def __init__(self, object: _Optional[_Union[ObjectRecord, _Mapping]] = ..., extents: _Optional[_Iterable[_Union[Extent, _Mapping]]] = ..., parts: _Optional[_Iterable[_Union[PartRecord, _Mapping]]] = ...) -> None: ...

class ListExtentsRequest(_message.Message):
    __slots__ = ("access", "data_id", "start", "stop")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    DATA_ID_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    data_id: bytes
    start: int
    stop: int
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., data_id: _Optional[bytes] = ..., start: _Optional[int] = ..., stop: _Optional[int] = ...) -> None: ...

class ListExtentsResponse(_message.Message):
    __slots__ = ("extents",)
    EXTENTS_FIELD_NUMBER: _ClassVar[int]
    extents: _containers.RepeatedCompositeFieldContainer[Extent]
    def __init__(self, extents: _Optional[_Iterable[_Union[Extent, _Mapping]]] = ...) -> None: ...

class PutObjectRequest(_message.Message):
    __slots__ = ("access", "key", "blob", "etag", "attributes", "condition")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    BLOB_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    blob: Blob
    etag: str
    attributes: ObjectAttributes
    condition: WriteCondition
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., blob: _Optional[_Union[Blob, _Mapping]] = ..., etag: _Optional[str] = ..., attributes: _Optional[_Union[ObjectAttributes, _Mapping]] = ..., condition: _Optional[_Union[WriteCondition, _Mapping]] = ...) -> None: ...

class PutObjectResponse(_message.Message):
    __slots__ = ("object",)
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    object: ObjectRecord
    def __init__(self, object: _Optional[_Union[ObjectRecord, _Mapping]] = ...) -> None: ...

class TagObjectRequest(_message.Message):
    __slots__ = ("access", "key", "version_id", "tags", "public_read")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_READ_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    version_id: str
    tags: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.BucketTag]
    public_read: bool
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., version_id: _Optional[str] = ..., tags: _Optional[_Iterable[_Union[_bucket_pb2.BucketTag, _Mapping]]] = ..., public_read: _Optional[bool] = ...) -> None: ...

class TagObjectResponse(_message.Message):
    __slots__ = ("version_id",)
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    version_id: str
    def __init__(self, version_id: _Optional[str] = ...) -> None: ...

class ObjectDeletion(_message.Message):
    __slots__ = ("key", "version_id", "if_match", "if_size", "if_modified_at_s")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    IF_MATCH_FIELD_NUMBER: _ClassVar[int]
    IF_SIZE_FIELD_NUMBER: _ClassVar[int]
    IF_MODIFIED_AT_S_FIELD_NUMBER: _ClassVar[int]
    key: str
    version_id: str
    if_match: str
    if_size: int
    if_modified_at_s: int
    def __init__(self, key: _Optional[str] = ..., version_id: _Optional[str] = ..., if_match: _Optional[str] = ..., if_size: _Optional[int] = ..., if_modified_at_s: _Optional[int] = ...) -> None: ...

class DeletionResult(_message.Message):
    __slots__ = ("error", "delete_marker", "version_id")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DELETE_MARKER_FIELD_NUMBER: _ClassVar[int]
    VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    error: str
    delete_marker: bool
    version_id: str
    def __init__(self, error: _Optional[str] = ..., delete_marker: _Optional[bool] = ..., version_id: _Optional[str] = ...) -> None: ...

class DeleteObjectsRequest(_message.Message):
    __slots__ = ("access", "objects")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    objects: _containers.RepeatedCompositeFieldContainer[ObjectDeletion]
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., objects: _Optional[_Iterable[_Union[ObjectDeletion, _Mapping]]] = ...) -> None: ...

class DeleteObjectsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[DeletionResult]
    def __init__(self, results: _Optional[_Iterable[_Union[DeletionResult, _Mapping]]] = ...) -> None: ...

class ListObjectsRequest(_message.Message):
    __slots__ = ("access", "prefix", "delimiter", "after_key", "limit", "versions", "after_version_id", "with_attributes")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    DELIMITER_FIELD_NUMBER: _ClassVar[int]
    AFTER_KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    AFTER_VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    WITH_ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    prefix: str
    delimiter: str
    after_key: str
    limit: int
    versions: bool
    after_version_id: str
    with_attributes: bool
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., prefix: _Optional[str] = ..., delimiter: _Optional[str] = ..., after_key: _Optional[str] = ..., limit: _Optional[int] = ..., versions: _Optional[bool] = ..., after_version_id: _Optional[str] = ..., with_attributes: _Optional[bool] = ...) -> None: ...

class ListObjectsResponse(_message.Message):
    __slots__ = ("objects", "prefixes", "truncated", "next_key", "next_version_id")
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    PREFIXES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    NEXT_KEY_FIELD_NUMBER: _ClassVar[int]
    NEXT_VERSION_ID_FIELD_NUMBER: _ClassVar[int]
    objects: _containers.RepeatedCompositeFieldContainer[ObjectRecord]
    prefixes: _containers.RepeatedScalarFieldContainer[str]
    truncated: bool
    next_key: str
    next_version_id: str
    def __init__(self, objects: _Optional[_Iterable[_Union[ObjectRecord, _Mapping]]] = ..., prefixes: _Optional[_Iterable[str]] = ..., truncated: _Optional[bool] = ..., next_key: _Optional[str] = ..., next_version_id: _Optional[str] = ...) -> None: ...

class UploadRecord(_message.Message):
    __slots__ = ("key", "upload_id", "created_at_ms", "attributes")
    KEY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    key: str
    upload_id: str
    created_at_ms: int
    attributes: ObjectAttributes
    def __init__(self, key: _Optional[str] = ..., upload_id: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., attributes: _Optional[_Union[ObjectAttributes, _Mapping]] = ...) -> None: ...

class CreateUploadRequest(_message.Message):
    __slots__ = ("access", "key", "attributes")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    attributes: ObjectAttributes
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., attributes: _Optional[_Union[ObjectAttributes, _Mapping]] = ...) -> None: ...

class CreateUploadResponse(_message.Message):
    __slots__ = ("upload",)
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    upload: UploadRecord
    def __init__(self, upload: _Optional[_Union[UploadRecord, _Mapping]] = ...) -> None: ...

class PutPartRequest(_message.Message):
    __slots__ = ("access", "key", "upload_id", "number", "blob", "etag", "checksum")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    BLOB_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    upload_id: str
    number: int
    blob: Blob
    etag: str
    checksum: Checksum
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., upload_id: _Optional[str] = ..., number: _Optional[int] = ..., blob: _Optional[_Union[Blob, _Mapping]] = ..., etag: _Optional[str] = ..., checksum: _Optional[_Union[Checksum, _Mapping]] = ...) -> None: ...

class PutPartResponse(_message.Message):
    __slots__ = ("part",)
    PART_FIELD_NUMBER: _ClassVar[int]
    part: PartRecord
    def __init__(self, part: _Optional[_Union[PartRecord, _Mapping]] = ...) -> None: ...

class ListPartsRequest(_message.Message):
    __slots__ = ("access", "key", "upload_id", "after_number", "limit")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_NUMBER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    upload_id: str
    after_number: int
    limit: int
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., upload_id: _Optional[str] = ..., after_number: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class ListPartsResponse(_message.Message):
    __slots__ = ("upload", "parts", "truncated")
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    upload: UploadRecord
    parts: _containers.RepeatedCompositeFieldContainer[PartRecord]
    truncated: bool
    def __init__(self, upload: _Optional[_Union[UploadRecord, _Mapping]] = ..., parts: _Optional[_Iterable[_Union[PartRecord, _Mapping]]] = ..., truncated: _Optional[bool] = ...) -> None: ...

class ListUploadsRequest(_message.Message):
    __slots__ = ("access", "prefix", "delimiter", "after_key", "after_upload_id", "limit")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    DELIMITER_FIELD_NUMBER: _ClassVar[int]
    AFTER_KEY_FIELD_NUMBER: _ClassVar[int]
    AFTER_UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    prefix: str
    delimiter: str
    after_key: str
    after_upload_id: str
    limit: int
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., prefix: _Optional[str] = ..., delimiter: _Optional[str] = ..., after_key: _Optional[str] = ..., after_upload_id: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class ListUploadsResponse(_message.Message):
    __slots__ = ("uploads", "prefixes", "truncated", "next_key", "next_upload_id")
    UPLOADS_FIELD_NUMBER: _ClassVar[int]
    PREFIXES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    NEXT_KEY_FIELD_NUMBER: _ClassVar[int]
    NEXT_UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    uploads: _containers.RepeatedCompositeFieldContainer[UploadRecord]
    prefixes: _containers.RepeatedScalarFieldContainer[str]
    truncated: bool
    next_key: str
    next_upload_id: str
    def __init__(self, uploads: _Optional[_Iterable[_Union[UploadRecord, _Mapping]]] = ..., prefixes: _Optional[_Iterable[str]] = ..., truncated: _Optional[bool] = ..., next_key: _Optional[str] = ..., next_upload_id: _Optional[str] = ...) -> None: ...

class CompleteUploadRequest(_message.Message):
    __slots__ = ("access", "key", "upload_id", "parts", "checksum", "condition")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    upload_id: str
    parts: _containers.RepeatedCompositeFieldContainer[PartRecord]
    checksum: Checksum
    condition: WriteCondition
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., upload_id: _Optional[str] = ..., parts: _Optional[_Iterable[_Union[PartRecord, _Mapping]]] = ..., checksum: _Optional[_Union[Checksum, _Mapping]] = ..., condition: _Optional[_Union[WriteCondition, _Mapping]] = ...) -> None: ...

class CompleteUploadResponse(_message.Message):
    __slots__ = ("object",)
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    object: ObjectRecord
    def __init__(self, object: _Optional[_Union[ObjectRecord, _Mapping]] = ...) -> None: ...

class AbortUploadRequest(_message.Message):
    __slots__ = ("access", "key", "upload_id")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ID_FIELD_NUMBER: _ClassVar[int]
    access: _s3_gateway_pb2.BucketAccess
    key: str
    upload_id: str
    def __init__(self, access: _Optional[_Union[_s3_gateway_pb2.BucketAccess, _Mapping]] = ..., key: _Optional[str] = ..., upload_id: _Optional[str] = ...) -> None: ...

class AbortUploadResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
