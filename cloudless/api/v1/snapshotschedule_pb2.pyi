# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SnapshotScheduleSpec(_message.Message):
    __slots__ = ("app", "snapshots")
    APP_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    app: str
    snapshots: _volume_pb2.SnapshotPolicy
    def __init__(self, app: _Optional[str] = ..., snapshots: _Optional[_Union[_volume_pb2.SnapshotPolicy, _Mapping]] = ...) -> None: ...

class SnapshotSchedule(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "volumes")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: SnapshotScheduleSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    volumes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[SnapshotScheduleSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., volumes: _Optional[_Iterable[str]] = ...) -> None: ...

class PutSnapshotScheduleRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: SnapshotScheduleSpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[SnapshotScheduleSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PutSnapshotScheduleResponse(_message.Message):
    __slots__ = ("snapshotschedule", "changed")
    SNAPSHOTSCHEDULE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    snapshotschedule: SnapshotSchedule
    changed: str
    def __init__(self, snapshotschedule: _Optional[_Union[SnapshotSchedule, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetSnapshotScheduleRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetSnapshotScheduleResponse(_message.Message):
    __slots__ = ("snapshotschedule",)
    SNAPSHOTSCHEDULE_FIELD_NUMBER: _ClassVar[int]
    snapshotschedule: SnapshotSchedule
    def __init__(self, snapshotschedule: _Optional[_Union[SnapshotSchedule, _Mapping]] = ...) -> None: ...

class ListSnapshotSchedulesRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListSnapshotSchedulesResponse(_message.Message):
    __slots__ = ("snapshotschedules", "next_page_token", "revision")
    SNAPSHOTSCHEDULES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    snapshotschedules: _containers.RepeatedCompositeFieldContainer[SnapshotSchedule]
    next_page_token: str
    revision: int
    def __init__(self, snapshotschedules: _Optional[_Iterable[_Union[SnapshotSchedule, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchSnapshotSchedulesRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchSnapshotSchedulesResponse(_message.Message):
    __slots__ = ("snapshotschedule", "deleted_namespace", "deleted_name", "revision", "synced")
    SNAPSHOTSCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    snapshotschedule: SnapshotSchedule
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, snapshotschedule: _Optional[_Union[SnapshotSchedule, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteSnapshotScheduleRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteSnapshotScheduleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutSnapshotSchedule(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: SnapshotScheduleSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[SnapshotScheduleSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class BeginSnapshotCheck(_message.Message):
    __slots__ = ("namespace", "snapshot", "urgent")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    snapshot: str
    urgent: bool
    def __init__(self, namespace: _Optional[str] = ..., snapshot: _Optional[str] = ..., urgent: _Optional[bool] = ...) -> None: ...

class DeleteSnapshotSchedule(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
