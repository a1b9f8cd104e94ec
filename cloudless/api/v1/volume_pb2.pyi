from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class VolumePhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VOLUME_PHASE_UNSPECIFIED: _ClassVar[VolumePhase]
    VOLUME_PHASE_PENDING: _ClassVar[VolumePhase]
    VOLUME_PHASE_CREATING: _ClassVar[VolumePhase]
    VOLUME_PHASE_READY: _ClassVar[VolumePhase]
    VOLUME_PHASE_LOST: _ClassVar[VolumePhase]
    VOLUME_PHASE_UNCLAIMED: _ClassVar[VolumePhase]
VOLUME_PHASE_UNSPECIFIED: VolumePhase
VOLUME_PHASE_PENDING: VolumePhase
VOLUME_PHASE_CREATING: VolumePhase
VOLUME_PHASE_READY: VolumePhase
VOLUME_PHASE_LOST: VolumePhase
VOLUME_PHASE_UNCLAIMED: VolumePhase

class VolumeSpec(_message.Message):
    __slots__ = ("size_bytes", "node")
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    size_bytes: int
    node: str
    def __init__(self, size_bytes: _Optional[int] = ..., node: _Optional[str] = ...) -> None: ...

class VolumeStatus(_message.Message):
    __slots__ = ("phase", "node_id", "uid", "epoch", "size_bytes", "node_size_bytes", "used_bytes", "message", "attachments")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ATTACHMENTS_FIELD_NUMBER: _ClassVar[int]
    phase: VolumePhase
    node_id: str
    uid: str
    epoch: int
    size_bytes: int
    node_size_bytes: int
    used_bytes: int
    message: str
    attachments: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, phase: _Optional[_Union[VolumePhase, str]] = ..., node_id: _Optional[str] = ..., uid: _Optional[str] = ..., epoch: _Optional[int] = ..., size_bytes: _Optional[int] = ..., node_size_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., message: _Optional[str] = ..., attachments: _Optional[_Iterable[str]] = ...) -> None: ...

class PersistentVolume(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "status", "deleting")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    DELETING_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    status: VolumeStatus
    deleting: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[VolumeStatus, _Mapping]] = ..., deleting: bool = ...) -> None: ...

class PutVolumeRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: bool = ...) -> None: ...

class PutVolumeResponse(_message.Message):
    __slots__ = ("volume", "changed")
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    volume: PersistentVolume
    changed: str
    def __init__(self, volume: _Optional[_Union[PersistentVolume, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetVolumeRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetVolumeResponse(_message.Message):
    __slots__ = ("volume",)
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    volume: PersistentVolume
    def __init__(self, volume: _Optional[_Union[PersistentVolume, _Mapping]] = ...) -> None: ...

class ListVolumesRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListVolumesResponse(_message.Message):
    __slots__ = ("volumes", "next_page_token", "revision")
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[PersistentVolume]
    next_page_token: str
    revision: int
    def __init__(self, volumes: _Optional[_Iterable[_Union[PersistentVolume, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchVolumesRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchVolumesResponse(_message.Message):
    __slots__ = ("volume", "deleted_namespace", "deleted_name", "revision", "synced")
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    volume: PersistentVolume
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, volume: _Optional[_Union[PersistentVolume, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: bool = ...) -> None: ...

class DeleteVolumeRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteVolumeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutVolume(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteVolume(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ReportVolumes(_message.Message):
    __slots__ = ("node_id", "volumes", "growth")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    GROWTH_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    volumes: _containers.RepeatedCompositeFieldContainer[_types_pb2.VolumeObservation]
    growth: _containers.RepeatedCompositeFieldContainer[VolumeGrowth]
    def __init__(self, node_id: _Optional[str] = ..., volumes: _Optional[_Iterable[_Union[_types_pb2.VolumeObservation, _Mapping]]] = ..., growth: _Optional[_Iterable[_Union[VolumeGrowth, _Mapping]]] = ...) -> None: ...

class VolumeGrowth(_message.Message):
    __slots__ = ("namespace", "name", "size_bytes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    size_bytes: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., size_bytes: _Optional[int] = ...) -> None: ...
