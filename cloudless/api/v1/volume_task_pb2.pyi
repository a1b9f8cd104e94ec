# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ScrubAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCRUB_ACTION_UNSPECIFIED: _ClassVar[ScrubAction]
    SCRUB_ACTION_SCRUB: _ClassVar[ScrubAction]
    SCRUB_ACTION_REPAIR: _ClassVar[ScrubAction]
    SCRUB_ACTION_ACCEPT: _ClassVar[ScrubAction]

class VolumeTaskState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VOLUME_TASK_STATE_UNSPECIFIED: _ClassVar[VolumeTaskState]
    VOLUME_TASK_STATE_RUNNING: _ClassVar[VolumeTaskState]
    VOLUME_TASK_STATE_DONE: _ClassVar[VolumeTaskState]
    VOLUME_TASK_STATE_FAILED: _ClassVar[VolumeTaskState]
SCRUB_ACTION_UNSPECIFIED: ScrubAction
SCRUB_ACTION_SCRUB: ScrubAction
SCRUB_ACTION_REPAIR: ScrubAction
SCRUB_ACTION_ACCEPT: ScrubAction
VOLUME_TASK_STATE_UNSPECIFIED: VolumeTaskState
VOLUME_TASK_STATE_RUNNING: VolumeTaskState
VOLUME_TASK_STATE_DONE: VolumeTaskState
VOLUME_TASK_STATE_FAILED: VolumeTaskState

class VolumeTask(_message.Message):
    __slots__ = ("id", "repository", "volume_uid", "capture", "restore", "prune", "check", "send", "receive", "scrub", "scope", "upload")
    ID_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    VOLUME_UID_FIELD_NUMBER: _ClassVar[int]
    CAPTURE_FIELD_NUMBER: _ClassVar[int]
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    SEND_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_FIELD_NUMBER: _ClassVar[int]
    id: str
    repository: str
    volume_uid: str
    capture: CaptureTask
    restore: RestoreTask
    prune: PruneTask
    check: RestoreTask
    send: SendTask
    receive: ReceiveTask
    scrub: ScrubTask
    scope: CheckScope
    upload: UploadTask
    def __init__(self, id: _Optional[str] = ..., repository: _Optional[str] = ..., volume_uid: _Optional[str] = ..., capture: _Optional[_Union[CaptureTask, _Mapping]] = ..., restore: _Optional[_Union[RestoreTask, _Mapping]] = ..., prune: _Optional[_Union[PruneTask, _Mapping]] = ..., check: _Optional[_Union[RestoreTask, _Mapping]] = ..., send: _Optional[_Union[SendTask, _Mapping]] = ..., receive: _Optional[_Union[ReceiveTask, _Mapping]] = ..., scrub: _Optional[_Union[ScrubTask, _Mapping]] = ..., scope: _Optional[_Union[CheckScope, _Mapping]] = ..., upload: _Optional[_Union[UploadTask, _Mapping]] = ...) -> None: ...

class ScrubTask(_message.Message):
    __slots__ = ("id", "action", "urgent", "standby", "snapshot")
    ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    id: int
    action: ScrubAction
    urgent: bool
    standby: bool
    snapshot: SnapshotRef
    def __init__(self, id: _Optional[int] = ..., action: _Optional[_Union[ScrubAction, str]] = ..., urgent: _Optional[bool] = ..., standby: _Optional[bool] = ..., snapshot: _Optional[_Union[SnapshotRef, _Mapping]] = ...) -> None: ...

class CheckScope(_message.Message):
    __slots__ = ("older", "part", "parts", "urgent")
    OLDER_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    older: _containers.RepeatedCompositeFieldContainer[SnapshotRef]
    part: int
    parts: int
    urgent: bool
    def __init__(self, older: _Optional[_Iterable[_Union[SnapshotRef, _Mapping]]] = ..., part: _Optional[int] = ..., parts: _Optional[int] = ..., urgent: _Optional[bool] = ...) -> None: ...

class DamagedFile(_message.Message):
    __slots__ = ("path", "size_bytes", "uncertain")
    PATH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNCERTAIN_FIELD_NUMBER: _ClassVar[int]
    path: str
    size_bytes: int
    uncertain: bool
    def __init__(self, path: _Optional[str] = ..., size_bytes: _Optional[int] = ..., uncertain: _Optional[bool] = ...) -> None: ...

class DamageReport(_message.Message):
    __slots__ = ("id", "files", "count", "missing", "uncertain", "missing_paths")
    ID_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    UNCERTAIN_FIELD_NUMBER: _ClassVar[int]
    MISSING_PATHS_FIELD_NUMBER: _ClassVar[int]
    id: str
    files: _containers.RepeatedCompositeFieldContainer[DamagedFile]
    count: int
    missing: int
    uncertain: int
    missing_paths: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., files: _Optional[_Iterable[_Union[DamagedFile, _Mapping]]] = ..., count: _Optional[int] = ..., missing: _Optional[int] = ..., uncertain: _Optional[int] = ..., missing_paths: _Optional[_Iterable[str]] = ...) -> None: ...

class SnapshotRef(_message.Message):
    __slots__ = ("id", "root")
    ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    id: int
    root: str
    def __init__(self, id: _Optional[int] = ..., root: _Optional[str] = ...) -> None: ...

class SnapshotHook(_message.Message):
    __slots__ = ("container", "command", "timeout_ms")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    container: str
    command: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    def __init__(self, container: _Optional[str] = ..., command: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class CaptureTask(_message.Message):
    __slots__ = ("snapshot_id", "parent", "epoch", "max_pause_ms", "hook", "stopped", "ahead", "has_fallback")
    SNAPSHOT_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAX_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    HOOK_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    HAS_FALLBACK_FIELD_NUMBER: _ClassVar[int]
    snapshot_id: int
    parent: SnapshotRef
    epoch: int
    max_pause_ms: int
    hook: SnapshotHook
    stopped: bool
    ahead: bool
    has_fallback: bool
    def __init__(self, snapshot_id: _Optional[int] = ..., parent: _Optional[_Union[SnapshotRef, _Mapping]] = ..., epoch: _Optional[int] = ..., max_pause_ms: _Optional[int] = ..., hook: _Optional[_Union[SnapshotHook, _Mapping]] = ..., stopped: _Optional[bool] = ..., ahead: _Optional[bool] = ..., has_fallback: _Optional[bool] = ...) -> None: ...

class UploadTask(_message.Message):
    __slots__ = ("source", "snapshot", "parent", "source_parent")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_PARENT_FIELD_NUMBER: _ClassVar[int]
    source: str
    snapshot: SnapshotRef
    parent: SnapshotRef
    source_parent: SnapshotRef
    def __init__(self, source: _Optional[str] = ..., snapshot: _Optional[_Union[SnapshotRef, _Mapping]] = ..., parent: _Optional[_Union[SnapshotRef, _Mapping]] = ..., source_parent: _Optional[_Union[SnapshotRef, _Mapping]] = ...) -> None: ...

class RestoreTask(_message.Message):
    __slots__ = ("snapshot", "partial")
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    snapshot: SnapshotRef
    partial: bool
    def __init__(self, snapshot: _Optional[_Union[SnapshotRef, _Mapping]] = ..., partial: _Optional[bool] = ...) -> None: ...

class PruneTask(_message.Message):
    __slots__ = ("horizon", "keep")
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    horizon: int
    keep: _containers.RepeatedCompositeFieldContainer[SnapshotRef]
    def __init__(self, horizon: _Optional[int] = ..., keep: _Optional[_Iterable[_Union[SnapshotRef, _Mapping]]] = ...) -> None: ...

class SendTask(_message.Message):
    __slots__ = ("round", "to_node", "to_uid", "epoch", "max_pause_ms", "stopped", "ahead", "damage", "moving", "repair")
    ROUND_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_FIELD_NUMBER: _ClassVar[int]
    TO_UID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAX_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    DAMAGE_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    REPAIR_FIELD_NUMBER: _ClassVar[int]
    round: int
    to_node: str
    to_uid: str
    epoch: int
    max_pause_ms: int
    stopped: bool
    ahead: bool
    damage: str
    moving: bool
    repair: bool
    def __init__(self, round: _Optional[int] = ..., to_node: _Optional[str] = ..., to_uid: _Optional[str] = ..., epoch: _Optional[int] = ..., max_pause_ms: _Optional[int] = ..., stopped: _Optional[bool] = ..., ahead: _Optional[bool] = ..., damage: _Optional[str] = ..., moving: _Optional[bool] = ..., repair: _Optional[bool] = ...) -> None: ...

class ReceiveTask(_message.Message):
    __slots__ = ("round", "from_node", "from_uid", "verify")
    ROUND_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_FIELD_NUMBER: _ClassVar[int]
    FROM_UID_FIELD_NUMBER: _ClassVar[int]
    VERIFY_FIELD_NUMBER: _ClassVar[int]
    round: int
    from_node: str
    from_uid: str
    verify: int
    def __init__(self, round: _Optional[int] = ..., from_node: _Optional[str] = ..., from_uid: _Optional[str] = ..., verify: _Optional[int] = ...) -> None: ...

class SnapshotCheck(_message.Message):
    __slots__ = ("id", "snapshot", "node_id", "volume_uid", "started_at_ms", "finished_at_ms", "failure", "damaged", "size_bytes", "files", "urgent", "count", "repaired", "damaged_snapshots", "restored")
    ID_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VOLUME_UID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    id: int
    snapshot: str
    node_id: str
    volume_uid: str
    started_at_ms: int
    finished_at_ms: int
    failure: str
    damaged: bool
    size_bytes: int
    files: int
    urgent: bool
    count: int
    repaired: int
    damaged_snapshots: _containers.RepeatedScalarFieldContainer[str]
    restored: RestoreTest
    def __init__(self, id: _Optional[int] = ..., snapshot: _Optional[str] = ..., node_id: _Optional[str] = ..., volume_uid: _Optional[str] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., failure: _Optional[str] = ..., damaged: _Optional[bool] = ..., size_bytes: _Optional[int] = ..., files: _Optional[int] = ..., urgent: _Optional[bool] = ..., count: _Optional[int] = ..., repaired: _Optional[int] = ..., damaged_snapshots: _Optional[_Iterable[str]] = ..., restored: _Optional[_Union[RestoreTest, _Mapping]] = ...) -> None: ...

class RestoreTest(_message.Message):
    __slots__ = ("at_ms", "percent")
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    at_ms: int
    percent: int
    def __init__(self, at_ms: _Optional[int] = ..., percent: _Optional[int] = ...) -> None: ...

class RepositoryKeeper(_message.Message):
    __slots__ = ("node_id", "snapshot_id", "full")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_ID_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    snapshot_id: int
    full: bool
    def __init__(self, node_id: _Optional[str] = ..., snapshot_id: _Optional[int] = ..., full: _Optional[bool] = ...) -> None: ...

class VolumeTaskStatus(_message.Message):
    __slots__ = ("task_id", "state", "step", "done_bytes", "total_bytes", "transferred_bytes", "size_bytes", "files", "pause_ms", "root", "reason", "message", "epoch", "damage", "repaired", "damaged_snapshots", "damaged_files", "damaged_paths", "restored_percent", "unchanged")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    DONE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    DAMAGE_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_FILES_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_PATHS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_PERCENT_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    state: VolumeTaskState
    step: str
    done_bytes: int
    total_bytes: int
    transferred_bytes: int
    size_bytes: int
    files: int
    pause_ms: int
    root: str
    reason: str
    message: str
    epoch: int
    damage: DamageReport
    repaired: int
    damaged_snapshots: _containers.RepeatedScalarFieldContainer[int]
    damaged_files: int
    damaged_paths: _containers.RepeatedScalarFieldContainer[str]
    restored_percent: int
    unchanged: bool
    def __init__(self, task_id: _Optional[str] = ..., state: _Optional[_Union[VolumeTaskState, str]] = ..., step: _Optional[str] = ..., done_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., transferred_bytes: _Optional[int] = ..., size_bytes: _Optional[int] = ..., files: _Optional[int] = ..., pause_ms: _Optional[int] = ..., root: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., epoch: _Optional[int] = ..., damage: _Optional[_Union[DamageReport, _Mapping]] = ..., repaired: _Optional[int] = ..., damaged_snapshots: _Optional[_Iterable[int]] = ..., damaged_files: _Optional[int] = ..., damaged_paths: _Optional[_Iterable[str]] = ..., restored_percent: _Optional[int] = ..., unchanged: _Optional[bool] = ...) -> None: ...

class OpenVolumeTaskRequest(_message.Message):
    __slots__ = ("task_id", "source")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    source: bool
    def __init__(self, task_id: _Optional[str] = ..., source: _Optional[bool] = ...) -> None: ...

class OpenVolumeTaskResponse(_message.Message):
    __slots__ = ("repository_key", "endpoint", "region", "bucket", "prefix", "access_key_id", "secret_access_key", "ca_pem", "first_versions", "about")
    REPOSITORY_KEY_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    ACCESS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    SECRET_ACCESS_KEY_FIELD_NUMBER: _ClassVar[int]
    CA_PEM_FIELD_NUMBER: _ClassVar[int]
    FIRST_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    ABOUT_FIELD_NUMBER: _ClassVar[int]
    repository_key: bytes
    endpoint: str
    region: str
    bucket: str
    prefix: str
    access_key_id: str
    secret_access_key: str
    ca_pem: str
    first_versions: bool
    about: str
    def __init__(self, repository_key: _Optional[bytes] = ..., endpoint: _Optional[str] = ..., region: _Optional[str] = ..., bucket: _Optional[str] = ..., prefix: _Optional[str] = ..., access_key_id: _Optional[str] = ..., secret_access_key: _Optional[str] = ..., ca_pem: _Optional[str] = ..., first_versions: _Optional[bool] = ..., about: _Optional[str] = ...) -> None: ...

class ReportVolumeTaskRequest(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: VolumeTaskStatus
    def __init__(self, status: _Optional[_Union[VolumeTaskStatus, _Mapping]] = ...) -> None: ...

class ReportVolumeTaskResponse(_message.Message):
    __slots__ = ("recorded",)
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    recorded: bool
    def __init__(self, recorded: _Optional[bool] = ...) -> None: ...
