# mypy: ignore-errors
from cloudless.api.v1 import app_pb2 as _app_pb2
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import snapshotschedule_pb2 as _snapshotschedule_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppBackup(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "content", "images", "local_images", "resources", "volumes", "workloads", "buckets", "snapshots", "schedules", "default_protection", "location")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    LOCAL_IMAGES_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_PROTECTION_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _app_pb2.AppSpec
    revision: int
    content: _app_pb2.AppContent
    images: _containers.ScalarMap[str, str]
    local_images: _containers.RepeatedScalarFieldContainer[str]
    resources: _containers.RepeatedCompositeFieldContainer[_app_pb2.AppResource]
    volumes: _containers.RepeatedCompositeFieldContainer[AppBackupVolume]
    workloads: _containers.RepeatedCompositeFieldContainer[_control_pb2.WorkloadManifest]
    buckets: _containers.RepeatedScalarFieldContainer[str]
    snapshots: _containers.RepeatedCompositeFieldContainer[AppBackupSnapshot]
    schedules: _containers.RepeatedCompositeFieldContainer[_snapshotschedule_pb2.PutSnapshotScheduleRequest]
    default_protection: bool
    location: str
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_app_pb2.AppSpec, _Mapping]] = ..., revision: _Optional[int] = ..., content: _Optional[_Union[_app_pb2.AppContent, _Mapping]] = ..., images: _Optional[_Mapping[str, str]] = ..., local_images: _Optional[_Iterable[str]] = ..., resources: _Optional[_Iterable[_Union[_app_pb2.AppResource, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[AppBackupVolume, _Mapping]]] = ..., workloads: _Optional[_Iterable[_Union[_control_pb2.WorkloadManifest, _Mapping]]] = ..., buckets: _Optional[_Iterable[str]] = ..., snapshots: _Optional[_Iterable[_Union[AppBackupSnapshot, _Mapping]]] = ..., schedules: _Optional[_Iterable[_Union[_snapshotschedule_pb2.PutSnapshotScheduleRequest, _Mapping]]] = ..., default_protection: _Optional[bool] = ..., location: _Optional[str] = ...) -> None: ...

class AppBackupSnapshot(_message.Message):
    __slots__ = ("volume", "repository", "id", "root", "size_bytes", "newest_id", "location")
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NEWEST_ID_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    volume: str
    repository: str
    id: int
    root: str
    size_bytes: int
    newest_id: int
    location: str
    def __init__(self, volume: _Optional[str] = ..., repository: _Optional[str] = ..., id: _Optional[int] = ..., root: _Optional[str] = ..., size_bytes: _Optional[int] = ..., newest_id: _Optional[int] = ..., location: _Optional[str] = ...) -> None: ...

class AppBackupVolume(_message.Message):
    __slots__ = ("metadata", "spec", "created_at_ms", "has_snapshots", "location", "size_bytes")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    HAS_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _volume_pb2.VolumeSpec
    created_at_ms: int
    has_snapshots: bool
    location: str
    size_bytes: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_volume_pb2.VolumeSpec, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., has_snapshots: _Optional[bool] = ..., location: _Optional[str] = ..., size_bytes: _Optional[int] = ...) -> None: ...
