# mypy: ignore-errors
from cloudless.api.v1 import app_pb2 as _app_pb2
from cloudless.api.v1 import app_update_pb2 as _app_update_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RestorePoint(_message.Message):
    __slots__ = ("metadata", "revision", "id", "app", "app_created_at_ms", "created_at_ms", "app_revision", "volumes", "copy", "status")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    APP_CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    APP_REVISION_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    id: str
    app: str
    app_created_at_ms: int
    created_at_ms: int
    app_revision: _app_pb2.AppRevision
    volumes: _containers.RepeatedCompositeFieldContainer[RestorePointVolume]
    copy: RestorePointCopy
    status: RestorePointStatus
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., id: _Optional[str] = ..., app: _Optional[str] = ..., app_created_at_ms: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., app_revision: _Optional[_Union[_app_pb2.AppRevision, _Mapping]] = ..., volumes: _Optional[_Iterable[_Union[RestorePointVolume, _Mapping]]] = ..., copy: _Optional[_Union[RestorePointCopy, _Mapping]] = ..., status: _Optional[_Union[RestorePointStatus, _Mapping]] = ...) -> None: ...

class RestorePointVolume(_message.Message):
    __slots__ = ("name", "snapshot", "snapshot_id", "taken_at_ms", "size_bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_ID_FIELD_NUMBER: _ClassVar[int]
    TAKEN_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    snapshot: str
    snapshot_id: int
    taken_at_ms: int
    size_bytes: int
    def __init__(self, name: _Optional[str] = ..., snapshot: _Optional[str] = ..., snapshot_id: _Optional[int] = ..., taken_at_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class RestorePointCopy(_message.Message):
    __slots__ = ("location", "repository", "id", "root", "repeats")
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    REPEATS_FIELD_NUMBER: _ClassVar[int]
    location: str
    repository: str
    id: int
    root: str
    repeats: bool
    def __init__(self, location: _Optional[str] = ..., repository: _Optional[str] = ..., id: _Optional[int] = ..., root: _Optional[str] = ..., repeats: _Optional[bool] = ...) -> None: ...

class RestorePointStatus(_message.Message):
    __slots__ = ("problem", "stored", "tested_at_ms", "uncovered")
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    TESTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UNCOVERED_FIELD_NUMBER: _ClassVar[int]
    problem: str
    stored: str
    tested_at_ms: int
    uncovered: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, problem: _Optional[str] = ..., stored: _Optional[str] = ..., tested_at_ms: _Optional[int] = ..., uncovered: _Optional[_Iterable[str]] = ...) -> None: ...

class ListRestorePointsRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListRestorePointsResponse(_message.Message):
    __slots__ = ("points",)
    POINTS_FIELD_NUMBER: _ClassVar[int]
    points: _containers.RepeatedCompositeFieldContainer[RestorePoint]
    def __init__(self, points: _Optional[_Iterable[_Union[RestorePoint, _Mapping]]] = ...) -> None: ...

class RestoreAppRequest(_message.Message):
    __slots__ = ("namespace", "name", "id", "at_ms", "data_only", "dry_run", "erase_data", "allow_wider", "keep_closed")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    DATA_ONLY_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    KEEP_CLOSED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    id: str
    at_ms: int
    data_only: bool
    dry_run: bool
    erase_data: bool
    allow_wider: bool
    keep_closed: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., id: _Optional[str] = ..., at_ms: _Optional[int] = ..., data_only: _Optional[bool] = ..., dry_run: _Optional[bool] = ..., erase_data: _Optional[bool] = ..., allow_wider: _Optional[bool] = ..., keep_closed: _Optional[bool] = ...) -> None: ...

class RestoreAppResponse(_message.Message):
    __slots__ = ("point", "update", "warnings")
    POINT_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    point: RestorePoint
    update: _app_update_pb2.AppUpdate
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, point: _Optional[_Union[RestorePoint, _Mapping]] = ..., update: _Optional[_Union[_app_update_pb2.AppUpdate, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class RecordRestorePoints(_message.Message):
    __slots__ = ("stored", "removed")
    STORED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    stored: _containers.RepeatedCompositeFieldContainer[RestorePoint]
    removed: _containers.RepeatedCompositeFieldContainer[_spec_pb2.Metadata]
    def __init__(self, stored: _Optional[_Iterable[_Union[RestorePoint, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[_spec_pb2.Metadata, _Mapping]]] = ...) -> None: ...
