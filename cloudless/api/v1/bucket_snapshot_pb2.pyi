# mypy: ignore-errors
from cloudless.api.v1 import bucket_pb2 as _bucket_pb2
from cloudless.api.v1 import volume_task_pb2 as _volume_task_pb2
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BucketSnapshotStage(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    BUCKET_SNAPSHOT_STAGE_UNSPECIFIED: _ClassVar[BucketSnapshotStage]
    BUCKET_SNAPSHOT_STAGE_RUNNING: _ClassVar[BucketSnapshotStage]
    BUCKET_SNAPSHOT_STAGE_STORED: _ClassVar[BucketSnapshotStage]
    BUCKET_SNAPSHOT_STAGE_DONE: _ClassVar[BucketSnapshotStage]
    BUCKET_SNAPSHOT_STAGE_FAILED: _ClassVar[BucketSnapshotStage]
    BUCKET_SNAPSHOT_STAGE_PAUSED: _ClassVar[BucketSnapshotStage]
BUCKET_SNAPSHOT_STAGE_UNSPECIFIED: BucketSnapshotStage
BUCKET_SNAPSHOT_STAGE_RUNNING: BucketSnapshotStage
BUCKET_SNAPSHOT_STAGE_STORED: BucketSnapshotStage
BUCKET_SNAPSHOT_STAGE_DONE: BucketSnapshotStage
BUCKET_SNAPSHOT_STAGE_FAILED: BucketSnapshotStage
BUCKET_SNAPSHOT_STAGE_PAUSED: BucketSnapshotStage

class RequestBucketSnapshotRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class RequestBucketSnapshotResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BeginBucketSnapshotRequest(_message.Message):
    __slots__ = ("bucket",)
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    bucket: str
    def __init__(self, bucket: _Optional[str] = ...) -> None: ...

class BeginBucketSnapshotResponse(_message.Message):
    __slots__ = ("snapshots", "repository", "fabric", "keep", "expire_before_ms")
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    FABRIC_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_BEFORE_MS_FIELD_NUMBER: _ClassVar[int]
    snapshots: _bucket_pb2.BucketSnapshots
    repository: _volume_task_pb2.OpenVolumeTaskResponse
    fabric: str
    keep: int
    expire_before_ms: int
    def __init__(self, snapshots: _Optional[_Union[_bucket_pb2.BucketSnapshots, _Mapping]] = ..., repository: _Optional[_Union[_volume_task_pb2.OpenVolumeTaskResponse, _Mapping]] = ..., fabric: _Optional[str] = ..., keep: _Optional[int] = ..., expire_before_ms: _Optional[int] = ...) -> None: ...

class ReportBucketSnapshotRequest(_message.Message):
    __slots__ = ("bucket", "id", "stage", "step", "size_bytes", "objects", "transferred_bytes", "unreadable", "kept", "reason", "message")
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNREADABLE_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    bucket: str
    id: int
    stage: BucketSnapshotStage
    step: str
    size_bytes: int
    objects: int
    transferred_bytes: int
    unreadable: int
    kept: int
    reason: str
    message: str
    def __init__(self, bucket: _Optional[str] = ..., id: _Optional[int] = ..., stage: _Optional[_Union[BucketSnapshotStage, str]] = ..., step: _Optional[str] = ..., size_bytes: _Optional[int] = ..., objects: _Optional[int] = ..., transferred_bytes: _Optional[int] = ..., unreadable: _Optional[int] = ..., kept: _Optional[int] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class ReportBucketSnapshotResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RecordBucketSnapshots(_message.Message):
    __slots__ = ("namespace", "name", "uid", "before", "after")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    before: _bucket_pb2.BucketSnapshots
    after: _bucket_pb2.BucketSnapshots
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., before: _Optional[_Union[_bucket_pb2.BucketSnapshots, _Mapping]] = ..., after: _Optional[_Union[_bucket_pb2.BucketSnapshots, _Mapping]] = ...) -> None: ...
