# mypy: ignore-errors
from cloudless.api.v1 import bucket_pb2 as _bucket_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BucketAccess(_message.Message):
    __slots__ = ("access_key_id", "bucket", "bucket_uid")
    ACCESS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    BUCKET_UID_FIELD_NUMBER: _ClassVar[int]
    access_key_id: str
    bucket: str
    bucket_uid: int
    def __init__(self, access_key_id: _Optional[str] = ..., bucket: _Optional[str] = ..., bucket_uid: _Optional[int] = ...) -> None: ...

class ResolveAccessKeyRequest(_message.Message):
    __slots__ = ("access_key_id",)
    ACCESS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    access_key_id: str
    def __init__(self, access_key_id: _Optional[str] = ...) -> None: ...

class ResolveAccessKeyResponse(_message.Message):
    __slots__ = ("secret_access_key", "namespace", "bucket", "read_only")
    SECRET_ACCESS_KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    secret_access_key: str
    namespace: str
    bucket: str
    read_only: bool
    def __init__(self, secret_access_key: _Optional[str] = ..., namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., read_only: _Optional[bool] = ...) -> None: ...

class OpenBucketRequest(_message.Message):
    __slots__ = ("access",)
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    access: BucketAccess
    def __init__(self, access: _Optional[_Union[BucketAccess, _Mapping]] = ...) -> None: ...

class OpenBucketResponse(_message.Message):
    __slots__ = ("bucket", "data_key")
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    bucket: _bucket_pb2.Bucket
    data_key: bytes
    def __init__(self, bucket: _Optional[_Union[_bucket_pb2.Bucket, _Mapping]] = ..., data_key: _Optional[bytes] = ...) -> None: ...

class ListS3BucketsRequest(_message.Message):
    __slots__ = ("access_key_id",)
    ACCESS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    access_key_id: str
    def __init__(self, access_key_id: _Optional[str] = ...) -> None: ...

class ListS3BucketsResponse(_message.Message):
    __slots__ = ("buckets",)
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    buckets: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.Bucket]
    def __init__(self, buckets: _Optional[_Iterable[_Union[_bucket_pb2.Bucket, _Mapping]]] = ...) -> None: ...

class CreateS3BucketRequest(_message.Message):
    __slots__ = ("access", "public_read")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_READ_FIELD_NUMBER: _ClassVar[int]
    access: BucketAccess
    public_read: bool
    def __init__(self, access: _Optional[_Union[BucketAccess, _Mapping]] = ..., public_read: _Optional[bool] = ...) -> None: ...

class CreateS3BucketResponse(_message.Message):
    __slots__ = ("existed",)
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    existed: bool
    def __init__(self, existed: _Optional[bool] = ...) -> None: ...

class ConfigureS3BucketRequest(_message.Message):
    __slots__ = ("access", "field", "spec", "permissions")
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    access: BucketAccess
    field: str
    spec: _bucket_pb2.BucketSpec
    permissions: _bucket_pb2.BucketPermissions
    def __init__(self, access: _Optional[_Union[BucketAccess, _Mapping]] = ..., field: _Optional[str] = ..., spec: _Optional[_Union[_bucket_pb2.BucketSpec, _Mapping]] = ..., permissions: _Optional[_Union[_bucket_pb2.BucketPermissions, _Mapping]] = ...) -> None: ...

class ConfigureS3BucketResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteS3BucketRequest(_message.Message):
    __slots__ = ("access",)
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    access: BucketAccess
    def __init__(self, access: _Optional[_Union[BucketAccess, _Mapping]] = ...) -> None: ...

class DeleteS3BucketResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetCorsRulesRequest(_message.Message):
    __slots__ = ("bucket",)
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    bucket: str
    def __init__(self, bucket: _Optional[str] = ...) -> None: ...

class GetCorsRulesResponse(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[_bucket_pb2.CorsRule]
    def __init__(self, rules: _Optional[_Iterable[_Union[_bucket_pb2.CorsRule, _Mapping]]] = ...) -> None: ...
