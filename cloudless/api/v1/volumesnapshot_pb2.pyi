# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from cloudless.api.v1 import volume_task_pb2 as _volume_task_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SnapshotPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SNAPSHOT_PHASE_UNSPECIFIED: _ClassVar[SnapshotPhase]
    SNAPSHOT_PHASE_PENDING: _ClassVar[SnapshotPhase]
    SNAPSHOT_PHASE_CAPTURING: _ClassVar[SnapshotPhase]
    SNAPSHOT_PHASE_READY: _ClassVar[SnapshotPhase]
    SNAPSHOT_PHASE_FAILED: _ClassVar[SnapshotPhase]

class SnapshotTrigger(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SNAPSHOT_TRIGGER_UNSPECIFIED: _ClassVar[SnapshotTrigger]
    SNAPSHOT_TRIGGER_MANUAL: _ClassVar[SnapshotTrigger]
    SNAPSHOT_TRIGGER_SCHEDULE: _ClassVar[SnapshotTrigger]
    SNAPSHOT_TRIGGER_MOVE: _ClassVar[SnapshotTrigger]
    SNAPSHOT_TRIGGER_IMPORT: _ClassVar[SnapshotTrigger]

class UploadStep(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UPLOAD_STEP_UNSPECIFIED: _ClassVar[UploadStep]
    UPLOAD_STEP_BEGIN: _ClassVar[UploadStep]
    UPLOAD_STEP_FAIL: _ClassVar[UploadStep]
    UPLOAD_STEP_CANCEL: _ClassVar[UploadStep]
    UPLOAD_STEP_RELEASE: _ClassVar[UploadStep]

class TransferStep(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TRANSFER_STEP_UNSPECIFIED: _ClassVar[TransferStep]
    TRANSFER_STEP_BEGIN: _ClassVar[TransferStep]
    TRANSFER_STEP_COPY: _ClassVar[TransferStep]
    TRANSFER_STEP_RESIZE: _ClassVar[TransferStep]
    TRANSFER_STEP_STOP: _ClassVar[TransferStep]
    TRANSFER_STEP_SEND: _ClassVar[TransferStep]
    TRANSFER_STEP_SWITCH: _ClassVar[TransferStep]
    TRANSFER_STEP_FINISH: _ClassVar[TransferStep]
    TRANSFER_STEP_FAIL: _ClassVar[TransferStep]
    TRANSFER_STEP_NOTE: _ClassVar[TransferStep]
    TRANSFER_STEP_RESET: _ClassVar[TransferStep]
    TRANSFER_STEP_MEND: _ClassVar[TransferStep]

class StandbyStep(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STANDBY_STEP_UNSPECIFIED: _ClassVar[StandbyStep]
    STANDBY_STEP_CREATE: _ClassVar[StandbyStep]
    STANDBY_STEP_NOTE: _ClassVar[StandbyStep]
    STANDBY_STEP_SYNC: _ClassVar[StandbyStep]
    STANDBY_STEP_END: _ClassVar[StandbyStep]
    STANDBY_STEP_GIVE_WAY: _ClassVar[StandbyStep]
SNAPSHOT_PHASE_UNSPECIFIED: SnapshotPhase
SNAPSHOT_PHASE_PENDING: SnapshotPhase
SNAPSHOT_PHASE_CAPTURING: SnapshotPhase
SNAPSHOT_PHASE_READY: SnapshotPhase
SNAPSHOT_PHASE_FAILED: SnapshotPhase
SNAPSHOT_TRIGGER_UNSPECIFIED: SnapshotTrigger
SNAPSHOT_TRIGGER_MANUAL: SnapshotTrigger
SNAPSHOT_TRIGGER_SCHEDULE: SnapshotTrigger
SNAPSHOT_TRIGGER_MOVE: SnapshotTrigger
SNAPSHOT_TRIGGER_IMPORT: SnapshotTrigger
UPLOAD_STEP_UNSPECIFIED: UploadStep
UPLOAD_STEP_BEGIN: UploadStep
UPLOAD_STEP_FAIL: UploadStep
UPLOAD_STEP_CANCEL: UploadStep
UPLOAD_STEP_RELEASE: UploadStep
TRANSFER_STEP_UNSPECIFIED: TransferStep
TRANSFER_STEP_BEGIN: TransferStep
TRANSFER_STEP_COPY: TransferStep
TRANSFER_STEP_RESIZE: TransferStep
TRANSFER_STEP_STOP: TransferStep
TRANSFER_STEP_SEND: TransferStep
TRANSFER_STEP_SWITCH: TransferStep
TRANSFER_STEP_FINISH: TransferStep
TRANSFER_STEP_FAIL: TransferStep
TRANSFER_STEP_NOTE: TransferStep
TRANSFER_STEP_RESET: TransferStep
TRANSFER_STEP_MEND: TransferStep
STANDBY_STEP_UNSPECIFIED: StandbyStep
STANDBY_STEP_CREATE: StandbyStep
STANDBY_STEP_NOTE: StandbyStep
STANDBY_STEP_SYNC: StandbyStep
STANDBY_STEP_END: StandbyStep
STANDBY_STEP_GIVE_WAY: StandbyStep

class VolumeSnapshotSpec(_message.Message):
    __slots__ = ("volume",)
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    volume: str
    def __init__(self, volume: _Optional[str] = ...) -> None: ...

class VolumeSnapshotStatus(_message.Message):
    __slots__ = ("retries", "phase", "trigger", "id", "repository", "root", "parent", "node_id", "volume_uid", "history", "volume_created_at_ms", "volume_size_bytes", "stopped", "started_at_ms", "finished_at_ms", "size_bytes", "files", "transferred_bytes", "pause_ms", "message", "progress", "location", "reason", "location_warning", "restored", "unread", "held_by", "upload", "local", "authors", "same_as")
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VOLUME_UID_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    VOLUME_CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    VOLUME_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LOCATION_WARNING_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    HELD_BY_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    AUTHORS_FIELD_NUMBER: _ClassVar[int]
    SAME_AS_FIELD_NUMBER: _ClassVar[int]
    retries: int
    phase: SnapshotPhase
    trigger: SnapshotTrigger
    id: int
    repository: str
    root: str
    parent: str
    node_id: str
    volume_uid: str
    history: str
    volume_created_at_ms: int
    volume_size_bytes: int
    stopped: bool
    started_at_ms: int
    finished_at_ms: int
    size_bytes: int
    files: int
    transferred_bytes: int
    pause_ms: int
    message: str
    progress: _volume_pb2.TaskProgress
    location: str
    reason: str
    location_warning: str
    restored: _volume_task_pb2.RestoreTest
    unread: ReadFailure
    held_by: _containers.RepeatedScalarFieldContainer[str]
    upload: SnapshotUpload
    local: LocalSnapshot
    authors: _containers.RepeatedCompositeFieldContainer[SnapshotAuthor]
    same_as: int
    def __init__(self, retries: _Optional[int] = ..., phase: _Optional[_Union[SnapshotPhase, str]] = ..., trigger: _Optional[_Union[SnapshotTrigger, str]] = ..., id: _Optional[int] = ..., repository: _Optional[str] = ..., root: _Optional[str] = ..., parent: _Optional[str] = ..., node_id: _Optional[str] = ..., volume_uid: _Optional[str] = ..., history: _Optional[str] = ..., volume_created_at_ms: _Optional[int] = ..., volume_size_bytes: _Optional[int] = ..., stopped: _Optional[bool] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ..., files: _Optional[int] = ..., transferred_bytes: _Optional[int] = ..., pause_ms: _Optional[int] = ..., message: _Optional[str] = ..., progress: _Optional[_Union[_volume_pb2.TaskProgress, _Mapping]] = ..., location: _Optional[str] = ..., reason: _Optional[str] = ..., location_warning: _Optional[str] = ..., restored: _Optional[_Union[_volume_task_pb2.RestoreTest, _Mapping]] = ..., unread: _Optional[_Union[ReadFailure, _Mapping]] = ..., held_by: _Optional[_Iterable[str]] = ..., upload: _Optional[_Union[SnapshotUpload, _Mapping]] = ..., local: _Optional[_Union[LocalSnapshot, _Mapping]] = ..., authors: _Optional[_Iterable[_Union[SnapshotAuthor, _Mapping]]] = ..., same_as: _Optional[int] = ...) -> None: ...

class SnapshotUpload(_message.Message):
    __slots__ = ("id", "node_id", "repository", "parent", "failure", "failures", "failed_at_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    id: int
    node_id: str
    repository: str
    parent: str
    failure: str
    failures: int
    failed_at_ms: int
    def __init__(self, id: _Optional[int] = ..., node_id: _Optional[str] = ..., repository: _Optional[str] = ..., parent: _Optional[str] = ..., failure: _Optional[str] = ..., failures: _Optional[int] = ..., failed_at_ms: _Optional[int] = ...) -> None: ...

class LocalSnapshot(_message.Message):
    __slots__ = ("repository", "root")
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    repository: str
    root: str
    def __init__(self, repository: _Optional[str] = ..., root: _Optional[str] = ...) -> None: ...

class SnapshotAuthor(_message.Message):
    __slots__ = ("app", "revision")
    APP_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    app: str
    revision: int
    def __init__(self, app: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class VolumeSnapshot(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "status", "deleting")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    DELETING_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSnapshotSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    status: VolumeSnapshotStatus
    deleting: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSnapshotSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[VolumeSnapshotStatus, _Mapping]] = ..., deleting: _Optional[bool] = ...) -> None: ...

class VolumeRepository(_message.Message):
    __slots__ = ("metadata", "destination", "imported_from", "include_deleted", "revision", "writer", "horizon", "pruner", "prune_id", "failed_at_ms", "failures", "known_at", "check", "reader", "leased_at_ms", "key_check", "stranded", "warning", "losses", "unread", "keepers")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    IMPORTED_FROM_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DELETED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    WRITER_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    PRUNER_FIELD_NUMBER: _ClassVar[int]
    PRUNE_ID_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    KNOWN_AT_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    READER_FIELD_NUMBER: _ClassVar[int]
    LEASED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_CHECK_FIELD_NUMBER: _ClassVar[int]
    STRANDED_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    LOSSES_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    KEEPERS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    destination: _volume_pb2.SnapshotDestination
    imported_from: str
    include_deleted: bool
    revision: int
    writer: str
    horizon: int
    pruner: str
    prune_id: int
    failed_at_ms: int
    failures: int
    known_at: int
    check: _volume_task_pb2.SnapshotCheck
    reader: str
    leased_at_ms: int
    key_check: str
    stranded: bool
    warning: str
    losses: _containers.RepeatedCompositeFieldContainer[SnapshotLoss]
    unread: ReadFailure
    keepers: _containers.RepeatedCompositeFieldContainer[_volume_task_pb2.RepositoryKeeper]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., destination: _Optional[_Union[_volume_pb2.SnapshotDestination, _Mapping]] = ..., imported_from: _Optional[str] = ..., include_deleted: _Optional[bool] = ..., revision: _Optional[int] = ..., writer: _Optional[str] = ..., horizon: _Optional[int] = ..., pruner: _Optional[str] = ..., prune_id: _Optional[int] = ..., failed_at_ms: _Optional[int] = ..., failures: _Optional[int] = ..., known_at: _Optional[int] = ..., check: _Optional[_Union[_volume_task_pb2.SnapshotCheck, _Mapping]] = ..., reader: _Optional[str] = ..., leased_at_ms: _Optional[int] = ..., key_check: _Optional[str] = ..., stranded: _Optional[bool] = ..., warning: _Optional[str] = ..., losses: _Optional[_Iterable[_Union[SnapshotLoss, _Mapping]]] = ..., unread: _Optional[_Union[ReadFailure, _Mapping]] = ..., keepers: _Optional[_Iterable[_Union[_volume_task_pb2.RepositoryKeeper, _Mapping]]] = ...) -> None: ...

class SnapshotLoss(_message.Message):
    __slots__ = ("snapshot_id", "object", "altered")
    SNAPSHOT_ID_FIELD_NUMBER: _ClassVar[int]
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    ALTERED_FIELD_NUMBER: _ClassVar[int]
    snapshot_id: int
    object: str
    altered: bool
    def __init__(self, snapshot_id: _Optional[int] = ..., object: _Optional[str] = ..., altered: _Optional[bool] = ...) -> None: ...

class ReadFailure(_message.Message):
    __slots__ = ("since_ms", "cause")
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    since_ms: int
    cause: str
    def __init__(self, since_ms: _Optional[int] = ..., cause: _Optional[str] = ...) -> None: ...

class PutVolumeSnapshotRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSnapshotSpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSnapshotSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PutVolumeSnapshotResponse(_message.Message):
    __slots__ = ("volumesnapshot", "changed")
    VOLUMESNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    volumesnapshot: VolumeSnapshot
    changed: str
    def __init__(self, volumesnapshot: _Optional[_Union[VolumeSnapshot, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetVolumeSnapshotRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetVolumeSnapshotResponse(_message.Message):
    __slots__ = ("volumesnapshot",)
    VOLUMESNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    volumesnapshot: VolumeSnapshot
    def __init__(self, volumesnapshot: _Optional[_Union[VolumeSnapshot, _Mapping]] = ...) -> None: ...

class ListVolumeSnapshotsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListVolumeSnapshotsResponse(_message.Message):
    __slots__ = ("volumesnapshots", "next_page_token", "revision")
    VOLUMESNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    volumesnapshots: _containers.RepeatedCompositeFieldContainer[VolumeSnapshot]
    next_page_token: str
    revision: int
    def __init__(self, volumesnapshots: _Optional[_Iterable[_Union[VolumeSnapshot, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchVolumeSnapshotsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchVolumeSnapshotsResponse(_message.Message):
    __slots__ = ("volumesnapshot", "deleted_namespace", "deleted_name", "revision", "synced")
    VOLUMESNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    volumesnapshot: VolumeSnapshot
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, volumesnapshot: _Optional[_Union[VolumeSnapshot, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteVolumeSnapshotRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteVolumeSnapshotResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TransferVolumeRequest(_message.Message):
    __slots__ = ("namespace", "name", "kind", "to_node", "snapshot", "skip_lease", "dry_run", "allow_wider")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SKIP_LEASE_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    kind: _volume_pb2.TransferKind
    to_node: str
    snapshot: str
    skip_lease: bool
    dry_run: bool
    allow_wider: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[_Union[_volume_pb2.TransferKind, str]] = ..., to_node: _Optional[str] = ..., snapshot: _Optional[str] = ..., skip_lease: _Optional[bool] = ..., dry_run: _Optional[bool] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class TransferVolumeResponse(_message.Message):
    __slots__ = ("volumes", "warnings")
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[_volume_pb2.PersistentVolume]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, volumes: _Optional[_Iterable[_Union[_volume_pb2.PersistentVolume, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class CancelVolumeTransferRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class CancelVolumeTransferResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ScrubVolumeRequest(_message.Message):
    __slots__ = ("namespace", "name", "action", "source", "confirmed")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    action: _volume_task_pb2.ScrubAction
    source: str
    confirmed: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., action: _Optional[_Union[_volume_task_pb2.ScrubAction, str]] = ..., source: _Optional[str] = ..., confirmed: _Optional[bool] = ...) -> None: ...

class ScrubVolumeResponse(_message.Message):
    __slots__ = ("volumes",)
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[_volume_pb2.PersistentVolume]
    def __init__(self, volumes: _Optional[_Iterable[_Union[_volume_pb2.PersistentVolume, _Mapping]]] = ...) -> None: ...

class PutVolumeSnapshot(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "stopped")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSnapshotSpec
    expected_revision: int
    stopped: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSnapshotSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., stopped: _Optional[bool] = ...) -> None: ...

class DeleteVolumeSnapshot(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision", "notice")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    NOTICE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    notice: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ..., notice: _Optional[str] = ...) -> None: ...

class ScheduleVolumeSnapshot(_message.Message):
    __slots__ = ("namespace", "volume", "due_at_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    DUE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    volume: str
    due_at_ms: int
    def __init__(self, namespace: _Optional[str] = ..., volume: _Optional[str] = ..., due_at_ms: _Optional[int] = ...) -> None: ...

class BeginVolumeSnapshot(_message.Message):
    __slots__ = ("namespace", "name", "local_first")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    LOCAL_FIRST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    local_first: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., local_first: _Optional[bool] = ...) -> None: ...

class AdvanceSnapshotUpload(_message.Message):
    __slots__ = ("namespace", "name", "step", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    step: UploadStep
    message: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., step: _Optional[_Union[UploadStep, str]] = ..., message: _Optional[str] = ...) -> None: ...

class FailVolumeSnapshot(_message.Message):
    __slots__ = ("namespace", "name", "id", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    id: int
    message: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., id: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class RecordVolumeTask(_message.Message):
    __slots__ = ("node_id", "status")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    status: _volume_task_pb2.VolumeTaskStatus
    def __init__(self, node_id: _Optional[str] = ..., status: _Optional[_Union[_volume_task_pb2.VolumeTaskStatus, _Mapping]] = ...) -> None: ...

class RecordRepositoryPassword(_message.Message):
    __slots__ = ("namespace", "name", "key_check")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_CHECK_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    key_check: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., key_check: _Optional[str] = ...) -> None: ...

class RecordReadBack(_message.Message):
    __slots__ = ("namespace", "name", "losses", "failure")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    LOSSES_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    losses: _containers.RepeatedCompositeFieldContainer[SnapshotLoss]
    failure: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., losses: _Optional[_Iterable[_Union[SnapshotLoss, _Mapping]]] = ..., failure: _Optional[str] = ...) -> None: ...

class SetRepositoryKeepers(_message.Message):
    __slots__ = ("namespace", "name", "keepers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEEPERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    keepers: _containers.RepeatedCompositeFieldContainer[_volume_task_pb2.RepositoryKeeper]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., keepers: _Optional[_Iterable[_Union[_volume_task_pb2.RepositoryKeeper, _Mapping]]] = ...) -> None: ...

class RetryVolumeFill(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class PruneVolumeRepository(_message.Message):
    __slots__ = ("namespace", "name", "node_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    node_id: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., node_id: _Optional[str] = ...) -> None: ...

class StartVolumeTransfer(_message.Message):
    __slots__ = ("namespace", "volumes", "kind", "automatic", "from_node", "to_node", "snapshots", "wait_ms", "obstacle", "direct", "emptied")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    DIRECT_FIELD_NUMBER: _ClassVar[int]
    EMPTIED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    volumes: _containers.RepeatedScalarFieldContainer[str]
    kind: _volume_pb2.TransferKind
    automatic: bool
    from_node: str
    to_node: str
    snapshots: _containers.RepeatedScalarFieldContainer[str]
    wait_ms: int
    obstacle: str
    direct: bool
    emptied: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., volumes: _Optional[_Iterable[str]] = ..., kind: _Optional[_Union[_volume_pb2.TransferKind, str]] = ..., automatic: _Optional[bool] = ..., from_node: _Optional[str] = ..., to_node: _Optional[str] = ..., snapshots: _Optional[_Iterable[str]] = ..., wait_ms: _Optional[int] = ..., obstacle: _Optional[str] = ..., direct: _Optional[bool] = ..., emptied: _Optional[_Iterable[str]] = ...) -> None: ...

class AdvanceVolumeTransfer(_message.Message):
    __slots__ = ("namespace", "name", "transfer_id", "phase", "step", "to_node", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_ID_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    transfer_id: int
    phase: _volume_pb2.TransferPhase
    step: TransferStep
    to_node: str
    message: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., transfer_id: _Optional[int] = ..., phase: _Optional[_Union[_volume_pb2.TransferPhase, str]] = ..., step: _Optional[_Union[TransferStep, str]] = ..., to_node: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class AdvanceVolumeStandby(_message.Message):
    __slots__ = ("namespace", "name", "step", "node_id", "round", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    step: StandbyStep
    node_id: str
    round: int
    message: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., step: _Optional[_Union[StandbyStep, str]] = ..., node_id: _Optional[str] = ..., round: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class KeepVolumeCopy(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class BeginVolumeScrub(_message.Message):
    __slots__ = ("namespace", "name", "action", "urgent", "source", "confirmed")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    action: _volume_task_pb2.ScrubAction
    urgent: bool
    source: str
    confirmed: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., action: _Optional[_Union[_volume_task_pb2.ScrubAction, str]] = ..., urgent: _Optional[bool] = ..., source: _Optional[str] = ..., confirmed: _Optional[bool] = ...) -> None: ...

class FailVolumeScrub(_message.Message):
    __slots__ = ("namespace", "name", "id", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    id: int
    message: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., id: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...
