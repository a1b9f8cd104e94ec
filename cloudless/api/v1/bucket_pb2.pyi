# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BucketTag(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: str
    def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class ExpiryRule(_message.Message):
    __slots__ = ("id", "disabled", "prefix", "tags", "after_ms", "noncurrent_after_ms", "uploads_after_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    DISABLED_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    NONCURRENT_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    UPLOADS_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    disabled: bool
    prefix: str
    tags: _containers.RepeatedCompositeFieldContainer[BucketTag]
    after_ms: int
    noncurrent_after_ms: int
    uploads_after_ms: int
    def __init__(self, id: _Optional[str] = ..., disabled: _Optional[bool] = ..., prefix: _Optional[str] = ..., tags: _Optional[_Iterable[_Union[BucketTag, _Mapping]]] = ..., after_ms: _Optional[int] = ..., noncurrent_after_ms: _Optional[int] = ..., uploads_after_ms: _Optional[int] = ...) -> None: ...

class CorsRule(_message.Message):
    __slots__ = ("id", "origins", "methods", "headers", "expose_headers", "max_age_seconds")
    ID_FIELD_NUMBER: _ClassVar[int]
    ORIGINS_FIELD_NUMBER: _ClassVar[int]
    METHODS_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    EXPOSE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    id: str
    origins: _containers.RepeatedScalarFieldContainer[str]
    methods: _containers.RepeatedScalarFieldContainer[str]
    headers: _containers.RepeatedScalarFieldContainer[str]
    expose_headers: _containers.RepeatedScalarFieldContainer[str]
    max_age_seconds: int
    def __init__(self, id: _Optional[str] = ..., origins: _Optional[_Iterable[str]] = ..., methods: _Optional[_Iterable[str]] = ..., headers: _Optional[_Iterable[str]] = ..., expose_headers: _Optional[_Iterable[str]] = ..., max_age_seconds: _Optional[int] = ...) -> None: ...

class BucketSpec(_message.Message):
    __slots__ = ("replication_factor", "storage_class", "quota_bytes", "versioning", "expiry", "cors", "tags", "snapshots", "public_access", "website")
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    STORAGE_CLASS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    VERSIONING_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_FIELD_NUMBER: _ClassVar[int]
    CORS_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_ACCESS_FIELD_NUMBER: _ClassVar[int]
    WEBSITE_FIELD_NUMBER: _ClassVar[int]
    replication_factor: int
    storage_class: str
    quota_bytes: int
    versioning: str
    expiry: _containers.RepeatedCompositeFieldContainer[ExpiryRule]
    cors: _containers.RepeatedCompositeFieldContainer[CorsRule]
    tags: _containers.RepeatedCompositeFieldContainer[BucketTag]
    snapshots: BucketSnapshotPolicy
    public_access: str
    website: BucketWebsite
    def __init__(self, replication_factor: _Optional[int] = ..., storage_class: _Optional[str] = ..., quota_bytes: _Optional[int] = ..., versioning: _Optional[str] = ..., expiry: _Optional[_Iterable[_Union[ExpiryRule, _Mapping]]] = ..., cors: _Optional[_Iterable[_Union[CorsRule, _Mapping]]] = ..., tags: _Optional[_Iterable[_Union[BucketTag, _Mapping]]] = ..., snapshots: _Optional[_Union[BucketSnapshotPolicy, _Mapping]] = ..., public_access: _Optional[str] = ..., website: _Optional[_Union[BucketWebsite, _Mapping]] = ...) -> None: ...

class BucketWebsite(_message.Message):
    __slots__ = ("index_page", "error_page", "single_page")
    INDEX_PAGE_FIELD_NUMBER: _ClassVar[int]
    ERROR_PAGE_FIELD_NUMBER: _ClassVar[int]
    SINGLE_PAGE_FIELD_NUMBER: _ClassVar[int]
    index_page: str
    error_page: str
    single_page: bool
    def __init__(self, index_page: _Optional[str] = ..., error_page: _Optional[str] = ..., single_page: _Optional[bool] = ...) -> None: ...

class BucketPermissions(_message.Message):
    __slots__ = ("policy", "listable")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    LISTABLE_FIELD_NUMBER: _ClassVar[int]
    policy: str
    listable: bool
    def __init__(self, policy: _Optional[str] = ..., listable: _Optional[bool] = ...) -> None: ...

class BucketSnapshotPolicy(_message.Message):
    __slots__ = ("schedule", "time_zone", "keep", "keep_for_ms", "destination")
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    KEEP_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    schedule: str
    time_zone: str
    keep: int
    keep_for_ms: int
    destination: _volume_pb2.SnapshotDestination
    def __init__(self, schedule: _Optional[str] = ..., time_zone: _Optional[str] = ..., keep: _Optional[int] = ..., keep_for_ms: _Optional[int] = ..., destination: _Optional[_Union[_volume_pb2.SnapshotDestination, _Mapping]] = ...) -> None: ...

class BucketSnapshots(_message.Message):
    __slots__ = ("location", "repository", "fingerprint", "floor_id", "latest", "taken_at_ms", "objects", "size_bytes", "transferred_bytes", "kept", "requested", "id", "node_id", "started_at_ms", "reported_at_ms", "step", "done_bytes", "failures", "failed_on", "message", "unread_since_ms")
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    FLOOR_ID_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    TAKEN_AT_MS_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REPORTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    DONE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    FAILED_ON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    UNREAD_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    location: str
    repository: str
    fingerprint: str
    floor_id: int
    latest: str
    taken_at_ms: int
    objects: int
    size_bytes: int
    transferred_bytes: int
    kept: int
    requested: bool
    id: int
    node_id: str
    started_at_ms: int
    reported_at_ms: int
    step: str
    done_bytes: int
    failures: int
    failed_on: str
    message: str
    unread_since_ms: int
    def __init__(self, location: _Optional[str] = ..., repository: _Optional[str] = ..., fingerprint: _Optional[str] = ..., floor_id: _Optional[int] = ..., latest: _Optional[str] = ..., taken_at_ms: _Optional[int] = ..., objects: _Optional[int] = ..., size_bytes: _Optional[int] = ..., transferred_bytes: _Optional[int] = ..., kept: _Optional[int] = ..., requested: _Optional[bool] = ..., id: _Optional[int] = ..., node_id: _Optional[str] = ..., started_at_ms: _Optional[int] = ..., reported_at_ms: _Optional[int] = ..., step: _Optional[str] = ..., done_bytes: _Optional[int] = ..., failures: _Optional[int] = ..., failed_on: _Optional[str] = ..., message: _Optional[str] = ..., unread_since_ms: _Optional[int] = ...) -> None: ...

class Bucket(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "uid", "status", "snapshots", "permissions")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: BucketSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    uid: int
    status: BucketStatus
    snapshots: BucketSnapshots
    permissions: BucketPermissions
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[BucketSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., uid: _Optional[int] = ..., status: _Optional[_Union[BucketStatus, _Mapping]] = ..., snapshots: _Optional[_Union[BucketSnapshots, _Mapping]] = ..., permissions: _Optional[_Union[BucketPermissions, _Mapping]] = ...) -> None: ...

class BucketStatus(_message.Message):
    __slots__ = ("objects", "versions", "uploads", "size_bytes", "storage_nodes")
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    UPLOADS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    STORAGE_NODES_FIELD_NUMBER: _ClassVar[int]
    objects: int
    versions: int
    uploads: int
    size_bytes: int
    storage_nodes: int
    def __init__(self, objects: _Optional[int] = ..., versions: _Optional[int] = ..., uploads: _Optional[int] = ..., size_bytes: _Optional[int] = ..., storage_nodes: _Optional[int] = ...) -> None: ...

class BucketKey(_message.Message):
    __slots__ = ("id", "namespace", "bucket", "read_only", "name", "owner", "token_id", "created_at_ms", "expires_at_ms", "revision")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    id: str
    namespace: str
    bucket: str
    read_only: bool
    name: str
    owner: str
    token_id: str
    created_at_ms: int
    expires_at_ms: int
    revision: int
    def __init__(self, id: _Optional[str] = ..., namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., read_only: _Optional[bool] = ..., name: _Optional[str] = ..., owner: _Optional[str] = ..., token_id: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class PutBucketRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over", "allow_wider")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: BucketSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    allow_wider: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[BucketSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class PutBucketResponse(_message.Message):
    __slots__ = ("bucket", "changed")
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    bucket: Bucket
    changed: str
    def __init__(self, bucket: _Optional[_Union[Bucket, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetBucketRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetBucketResponse(_message.Message):
    __slots__ = ("bucket",)
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    bucket: Bucket
    def __init__(self, bucket: _Optional[_Union[Bucket, _Mapping]] = ...) -> None: ...

class ListBucketsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListBucketsResponse(_message.Message):
    __slots__ = ("buckets", "next_page_token", "revision")
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    buckets: _containers.RepeatedCompositeFieldContainer[Bucket]
    next_page_token: str
    revision: int
    def __init__(self, buckets: _Optional[_Iterable[_Union[Bucket, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchBucketsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchBucketsResponse(_message.Message):
    __slots__ = ("bucket", "deleted_namespace", "deleted_name", "revision", "synced")
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    bucket: Bucket
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, bucket: _Optional[_Union[Bucket, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteBucketRequest(_message.Message):
    __slots__ = ("namespace", "name", "destroy_objects")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DESTROY_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    destroy_objects: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., destroy_objects: _Optional[bool] = ...) -> None: ...

class DeleteBucketResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class IssueBucketKeyRequest(_message.Message):
    __slots__ = ("namespace", "bucket", "all_buckets", "read_only", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    ALL_BUCKETS_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    bucket: str
    all_buckets: bool
    read_only: bool
    name: str
    def __init__(self, namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., all_buckets: _Optional[bool] = ..., read_only: _Optional[bool] = ..., name: _Optional[str] = ...) -> None: ...

class IssueBucketKeyResponse(_message.Message):
    __slots__ = ("key", "secret_access_key", "created")
    KEY_FIELD_NUMBER: _ClassVar[int]
    SECRET_ACCESS_KEY_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    key: BucketKey
    secret_access_key: str
    created: bool
    def __init__(self, key: _Optional[_Union[BucketKey, _Mapping]] = ..., secret_access_key: _Optional[str] = ..., created: _Optional[bool] = ...) -> None: ...

class ListBucketKeysRequest(_message.Message):
    __slots__ = ("namespace", "bucket")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    bucket: str
    def __init__(self, namespace: _Optional[str] = ..., bucket: _Optional[str] = ...) -> None: ...

class ListBucketKeysResponse(_message.Message):
    __slots__ = ("keys", "inactive_ids")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    INACTIVE_IDS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[BucketKey]
    inactive_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, keys: _Optional[_Iterable[_Union[BucketKey, _Mapping]]] = ..., inactive_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class RevokeBucketKeyRequest(_message.Message):
    __slots__ = ("namespace", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: str
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[str] = ...) -> None: ...

class RevokeBucketKeyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListS3EndpointsRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class ListS3EndpointsResponse(_message.Message):
    __slots__ = ("endpoints", "nodes", "starting")
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    STARTING_FIELD_NUMBER: _ClassVar[int]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    starting: bool
    def __init__(self, endpoints: _Optional[_Iterable[str]] = ..., nodes: _Optional[_Iterable[str]] = ..., starting: _Optional[bool] = ...) -> None: ...

class PutBucket(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "data_key")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: BucketSpec
    expected_revision: int
    data_key: _master_key_pb2.SealedKey
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[BucketSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., data_key: _Optional[_Union[_master_key_pb2.SealedKey, _Mapping]] = ...) -> None: ...

class DeleteBucket(_message.Message):
    __slots__ = ("namespace", "name", "uid", "destroy_objects")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    DESTROY_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    destroy_objects: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., destroy_objects: _Optional[bool] = ...) -> None: ...

class ConfigureBucket(_message.Message):
    __slots__ = ("namespace", "name", "uid", "field", "spec", "permissions")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    field: str
    spec: BucketSpec
    permissions: BucketPermissions
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., field: _Optional[str] = ..., spec: _Optional[_Union[BucketSpec, _Mapping]] = ..., permissions: _Optional[_Union[BucketPermissions, _Mapping]] = ...) -> None: ...

class AddBucketKey(_message.Message):
    __slots__ = ("key", "secret")
    KEY_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    key: BucketKey
    secret: _master_key_pb2.SealedKey
    def __init__(self, key: _Optional[_Union[BucketKey, _Mapping]] = ..., secret: _Optional[_Union[_master_key_pb2.SealedKey, _Mapping]] = ...) -> None: ...

class RemoveBucketKey(_message.Message):
    __slots__ = ("namespace", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: str
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[str] = ...) -> None: ...
