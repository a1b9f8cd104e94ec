# mypy: ignore-errors
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OffsiteTarget(_message.Message):
    __slots__ = ("destination", "schedule", "keep_days", "since_ms", "covers_all")
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    KEEP_DAYS_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    COVERS_ALL_FIELD_NUMBER: _ClassVar[int]
    destination: _volume_pb2.SnapshotDestination
    schedule: str
    keep_days: int
    since_ms: int
    covers_all: bool
    def __init__(self, destination: _Optional[_Union[_volume_pb2.SnapshotDestination, _Mapping]] = ..., schedule: _Optional[str] = ..., keep_days: _Optional[int] = ..., since_ms: _Optional[int] = ..., covers_all: _Optional[bool] = ...) -> None: ...

class SavedCopy(_message.Message):
    __slots__ = ("kind", "name", "digest", "saved_at_ms", "failure")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    digest: str
    saved_at_ms: int
    failure: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., digest: _Optional[str] = ..., saved_at_ms: _Optional[int] = ..., failure: _Optional[str] = ...) -> None: ...

class SavedApp(_message.Message):
    __slots__ = ("namespace", "name", "created_at_ms", "saved_at_ms", "revision", "digest", "failure")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    created_at_ms: int
    saved_at_ms: int
    revision: int
    digest: str
    failure: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., saved_at_ms: _Optional[int] = ..., revision: _Optional[int] = ..., digest: _Optional[str] = ..., failure: _Optional[str] = ...) -> None: ...

class PutOffsiteTargetRequest(_message.Message):
    __slots__ = ("target", "credentials", "keep_credentials", "cover_all")
    class CredentialsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    TARGET_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    KEEP_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    COVER_ALL_FIELD_NUMBER: _ClassVar[int]
    target: OffsiteTarget
    credentials: _containers.ScalarMap[str, bytes]
    keep_credentials: bool
    cover_all: bool
    def __init__(self, target: _Optional[_Union[OffsiteTarget, _Mapping]] = ..., credentials: _Optional[_Mapping[str, bytes]] = ..., keep_credentials: _Optional[bool] = ..., cover_all: _Optional[bool] = ...) -> None: ...

class PutOffsiteTargetResponse(_message.Message):
    __slots__ = ("warnings", "changed_credentials")
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    changed_credentials: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, warnings: _Optional[_Iterable[str]] = ..., changed_credentials: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteOffsiteTargetRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteOffsiteTargetResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadBackOffsiteTargetRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadBackOffsiteTargetResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetOffsiteStatusRequest(_message.Message):
    __slots__ = ("omit_coverage",)
    OMIT_COVERAGE_FIELD_NUMBER: _ClassVar[int]
    omit_coverage: bool
    def __init__(self, omit_coverage: _Optional[bool] = ...) -> None: ...

class GetOffsiteStatusResponse(_message.Message):
    __slots__ = ("target", "apps", "covered_apps", "covered_volumes", "pending", "uncovered", "covered_buckets", "images", "copies", "suspended", "restored_from_ms", "lost_nodes")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    COVERED_APPS_FIELD_NUMBER: _ClassVar[int]
    COVERED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    UNCOVERED_FIELD_NUMBER: _ClassVar[int]
    COVERED_BUCKETS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_MS_FIELD_NUMBER: _ClassVar[int]
    LOST_NODES_FIELD_NUMBER: _ClassVar[int]
    target: OffsiteTarget
    apps: _containers.RepeatedCompositeFieldContainer[SavedApp]
    covered_apps: int
    covered_volumes: int
    pending: _containers.RepeatedCompositeFieldContainer[OffsiteGap]
    uncovered: _containers.RepeatedCompositeFieldContainer[OffsiteGap]
    covered_buckets: int
    images: _containers.RepeatedScalarFieldContainer[str]
    copies: _containers.RepeatedCompositeFieldContainer[SavedCopy]
    suspended: OffsiteTarget
    restored_from_ms: int
    lost_nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, target: _Optional[_Union[OffsiteTarget, _Mapping]] = ..., apps: _Optional[_Iterable[_Union[SavedApp, _Mapping]]] = ..., covered_apps: _Optional[int] = ..., covered_volumes: _Optional[int] = ..., pending: _Optional[_Iterable[_Union[OffsiteGap, _Mapping]]] = ..., uncovered: _Optional[_Iterable[_Union[OffsiteGap, _Mapping]]] = ..., covered_buckets: _Optional[int] = ..., images: _Optional[_Iterable[str]] = ..., copies: _Optional[_Iterable[_Union[SavedCopy, _Mapping]]] = ..., suspended: _Optional[_Union[OffsiteTarget, _Mapping]] = ..., restored_from_ms: _Optional[int] = ..., lost_nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class OffsiteGap(_message.Message):
    __slots__ = ("kind", "namespace", "name", "cause", "failed")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    kind: str
    namespace: str
    name: str
    cause: str
    failed: bool
    def __init__(self, kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., cause: _Optional[str] = ..., failed: _Optional[bool] = ...) -> None: ...

class SetOffsiteTarget(_message.Message):
    __slots__ = ("target", "credentials", "earlier_passwords")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    EARLIER_PASSWORDS_FIELD_NUMBER: _ClassVar[int]
    target: OffsiteTarget
    credentials: _containers.RepeatedCompositeFieldContainer[_master_key_pb2.SealedKey]
    earlier_passwords: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, target: _Optional[_Union[OffsiteTarget, _Mapping]] = ..., credentials: _Optional[_Iterable[_Union[_master_key_pb2.SealedKey, _Mapping]]] = ..., earlier_passwords: _Optional[_Iterable[str]] = ...) -> None: ...

class RecordSavedApps(_message.Message):
    __slots__ = ("since_ms", "saved", "forgotten")
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    SAVED_FIELD_NUMBER: _ClassVar[int]
    FORGOTTEN_FIELD_NUMBER: _ClassVar[int]
    since_ms: int
    saved: _containers.RepeatedCompositeFieldContainer[SavedApp]
    forgotten: _containers.RepeatedCompositeFieldContainer[SavedApp]
    def __init__(self, since_ms: _Optional[int] = ..., saved: _Optional[_Iterable[_Union[SavedApp, _Mapping]]] = ..., forgotten: _Optional[_Iterable[_Union[SavedApp, _Mapping]]] = ...) -> None: ...

class RecordSavedCopies(_message.Message):
    __slots__ = ("since_ms", "kind", "copies")
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    since_ms: int
    kind: str
    copies: _containers.RepeatedCompositeFieldContainer[SavedCopy]
    def __init__(self, since_ms: _Optional[int] = ..., kind: _Optional[str] = ..., copies: _Optional[_Iterable[_Union[SavedCopy, _Mapping]]] = ...) -> None: ...

class SuspendOffsiteTarget(_message.Message):
    __slots__ = ("backup_at_ms",)
    BACKUP_AT_MS_FIELD_NUMBER: _ClassVar[int]
    backup_at_ms: int
    def __init__(self, backup_at_ms: _Optional[int] = ...) -> None: ...
