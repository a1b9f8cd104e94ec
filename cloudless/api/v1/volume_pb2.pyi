# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from cloudless.api.v1 import volume_task_pb2 as _volume_task_pb2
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
    VOLUME_PHASE_RESTORING: _ClassVar[VolumePhase]

class SyncRound(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SYNC_ROUND_UNSPECIFIED: _ClassVar[SyncRound]
    SYNC_ROUND_CONSISTENT: _ClassVar[SyncRound]
    SYNC_ROUND_AHEAD: _ClassVar[SyncRound]
    SYNC_ROUND_STOPPED: _ClassVar[SyncRound]
    SYNC_ROUND_PROMOTION: _ClassVar[SyncRound]

class TransferKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TRANSFER_KIND_UNSPECIFIED: _ClassVar[TransferKind]
    TRANSFER_KIND_MOVE: _ClassVar[TransferKind]
    TRANSFER_KIND_RESTORE: _ClassVar[TransferKind]
    TRANSFER_KIND_FAILOVER: _ClassVar[TransferKind]

class TransferPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TRANSFER_PHASE_UNSPECIFIED: _ClassVar[TransferPhase]
    TRANSFER_PHASE_WAITING: _ClassVar[TransferPhase]
    TRANSFER_PHASE_COPYING: _ClassVar[TransferPhase]
    TRANSFER_PHASE_STOPPING: _ClassVar[TransferPhase]
    TRANSFER_PHASE_SENDING: _ClassVar[TransferPhase]
    TRANSFER_PHASE_STARTING: _ClassVar[TransferPhase]
    TRANSFER_PHASE_DONE: _ClassVar[TransferPhase]
    TRANSFER_PHASE_FAILED: _ClassVar[TransferPhase]
VOLUME_PHASE_UNSPECIFIED: VolumePhase
VOLUME_PHASE_PENDING: VolumePhase
VOLUME_PHASE_CREATING: VolumePhase
VOLUME_PHASE_READY: VolumePhase
VOLUME_PHASE_LOST: VolumePhase
VOLUME_PHASE_UNCLAIMED: VolumePhase
VOLUME_PHASE_RESTORING: VolumePhase
SYNC_ROUND_UNSPECIFIED: SyncRound
SYNC_ROUND_CONSISTENT: SyncRound
SYNC_ROUND_AHEAD: SyncRound
SYNC_ROUND_STOPPED: SyncRound
SYNC_ROUND_PROMOTION: SyncRound
TRANSFER_KIND_UNSPECIFIED: TransferKind
TRANSFER_KIND_MOVE: TransferKind
TRANSFER_KIND_RESTORE: TransferKind
TRANSFER_KIND_FAILOVER: TransferKind
TRANSFER_PHASE_UNSPECIFIED: TransferPhase
TRANSFER_PHASE_WAITING: TransferPhase
TRANSFER_PHASE_COPYING: TransferPhase
TRANSFER_PHASE_STOPPING: TransferPhase
TRANSFER_PHASE_SENDING: TransferPhase
TRANSFER_PHASE_STARTING: TransferPhase
TRANSFER_PHASE_DONE: TransferPhase
TRANSFER_PHASE_FAILED: TransferPhase

class VolumeSpec(_message.Message):
    __slots__ = ("size_bytes", "node", "snapshots", "source", "failover", "on_drain", "standby", "protection", "directory", "share", "disk")
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    FAILOVER_FIELD_NUMBER: _ClassVar[int]
    ON_DRAIN_FIELD_NUMBER: _ClassVar[int]
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    PROTECTION_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    size_bytes: int
    node: str
    snapshots: SnapshotPolicy
    source: VolumeSource
    failover: FailoverPolicy
    on_drain: str
    standby: StandbyPolicy
    protection: str
    directory: _types_pb2.VolumeDirectory
    share: _types_pb2.VolumeShare
    disk: str
    def __init__(self, size_bytes: _Optional[int] = ..., node: _Optional[str] = ..., snapshots: _Optional[_Union[SnapshotPolicy, _Mapping]] = ..., source: _Optional[_Union[VolumeSource, _Mapping]] = ..., failover: _Optional[_Union[FailoverPolicy, _Mapping]] = ..., on_drain: _Optional[str] = ..., standby: _Optional[_Union[StandbyPolicy, _Mapping]] = ..., protection: _Optional[str] = ..., directory: _Optional[_Union[_types_pb2.VolumeDirectory, _Mapping]] = ..., share: _Optional[_Union[_types_pb2.VolumeShare, _Mapping]] = ..., disk: _Optional[str] = ...) -> None: ...

class StandbyPolicy(_message.Message):
    __slots__ = ("node", "interval_ms")
    NODE_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    node: str
    interval_ms: int
    def __init__(self, node: _Optional[str] = ..., interval_ms: _Optional[int] = ...) -> None: ...

class SnapshotPolicy(_message.Message):
    __slots__ = ("schedule", "time_zone", "keep", "keep_for_ms", "hook", "max_pause_ms", "destination")
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    KEEP_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    HOOK_FIELD_NUMBER: _ClassVar[int]
    MAX_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    schedule: str
    time_zone: str
    keep: int
    keep_for_ms: int
    hook: _volume_task_pb2.SnapshotHook
    max_pause_ms: int
    destination: SnapshotDestination
    def __init__(self, schedule: _Optional[str] = ..., time_zone: _Optional[str] = ..., keep: _Optional[int] = ..., keep_for_ms: _Optional[int] = ..., hook: _Optional[_Union[_volume_task_pb2.SnapshotHook, _Mapping]] = ..., max_pause_ms: _Optional[int] = ..., destination: _Optional[_Union[SnapshotDestination, _Mapping]] = ...) -> None: ...

class SnapshotDestination(_message.Message):
    __slots__ = ("endpoint", "region", "bucket", "prefix", "secret")
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    endpoint: str
    region: str
    bucket: str
    prefix: str
    secret: str
    def __init__(self, endpoint: _Optional[str] = ..., region: _Optional[str] = ..., bucket: _Optional[str] = ..., prefix: _Optional[str] = ..., secret: _Optional[str] = ...) -> None: ...

class VolumeSource(_message.Message):
    __slots__ = ("snapshot",)
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    snapshot: str
    def __init__(self, snapshot: _Optional[str] = ...) -> None: ...

class FailoverPolicy(_message.Message):
    __slots__ = ("after_ms",)
    AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    after_ms: int
    def __init__(self, after_ms: _Optional[int] = ...) -> None: ...

class TaskProgress(_message.Message):
    __slots__ = ("step", "done_bytes", "total_bytes", "message", "advanced_at_ms", "reported_at_ms")
    STEP_FIELD_NUMBER: _ClassVar[int]
    DONE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ADVANCED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REPORTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    step: str
    done_bytes: int
    total_bytes: int
    message: str
    advanced_at_ms: int
    reported_at_ms: int
    def __init__(self, step: _Optional[str] = ..., done_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., message: _Optional[str] = ..., advanced_at_ms: _Optional[int] = ..., reported_at_ms: _Optional[int] = ...) -> None: ...

class VolumeFill(_message.Message):
    __slots__ = ("snapshot", "id", "started_at_ms", "finished_at_ms", "failure", "progress", "snapshot_id", "damaged_files", "damaged_paths")
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_ID_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_FILES_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_PATHS_FIELD_NUMBER: _ClassVar[int]
    snapshot: str
    id: int
    started_at_ms: int
    finished_at_ms: int
    failure: str
    progress: TaskProgress
    snapshot_id: int
    damaged_files: int
    damaged_paths: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, snapshot: _Optional[str] = ..., id: _Optional[int] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., failure: _Optional[str] = ..., progress: _Optional[_Union[TaskProgress, _Mapping]] = ..., snapshot_id: _Optional[int] = ..., damaged_files: _Optional[int] = ..., damaged_paths: _Optional[_Iterable[str]] = ...) -> None: ...

class VolumeSync(_message.Message):
    __slots__ = ("standby_for", "round", "source_uid", "failures", "synced_round", "synced_at_ms", "history", "transferred_bytes", "pause_ms", "failure", "failed_on")
    STANDBY_FOR_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    SOURCE_UID_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    SYNCED_ROUND_FIELD_NUMBER: _ClassVar[int]
    SYNCED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    FAILED_ON_FIELD_NUMBER: _ClassVar[int]
    standby_for: int
    round: SyncRound
    source_uid: str
    failures: int
    synced_round: int
    synced_at_ms: int
    history: str
    transferred_bytes: int
    pause_ms: int
    failure: str
    failed_on: str
    def __init__(self, standby_for: _Optional[int] = ..., round: _Optional[_Union[SyncRound, str]] = ..., source_uid: _Optional[str] = ..., failures: _Optional[int] = ..., synced_round: _Optional[int] = ..., synced_at_ms: _Optional[int] = ..., history: _Optional[str] = ..., transferred_bytes: _Optional[int] = ..., pause_ms: _Optional[int] = ..., failure: _Optional[str] = ..., failed_on: _Optional[str] = ...) -> None: ...

class StandbyStatus(_message.Message):
    __slots__ = ("message", "copy", "node_id", "synced_at_ms", "transferred_bytes", "pause_ms", "progress", "by_default", "current")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SYNCED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TRANSFERRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    BY_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    message: str
    copy: str
    node_id: str
    synced_at_ms: int
    transferred_bytes: int
    pause_ms: int
    progress: TaskProgress
    by_default: bool
    current: bool
    def __init__(self, message: _Optional[str] = ..., copy: _Optional[str] = ..., node_id: _Optional[str] = ..., synced_at_ms: _Optional[int] = ..., transferred_bytes: _Optional[int] = ..., pause_ms: _Optional[int] = ..., progress: _Optional[_Union[TaskProgress, _Mapping]] = ..., by_default: _Optional[bool] = ..., current: _Optional[bool] = ...) -> None: ...

class VolumeTransfer(_message.Message):
    __slots__ = ("id", "kind", "phase", "automatic", "volumes", "from_node", "to_node", "copy", "snapshot", "snapshot_at_ms", "rounds", "failures", "wait_ms", "started_at_ms", "phase_since_ms", "stopped_at_ms", "workloads", "replicas", "pause_ms", "message", "progress", "direct", "emptied", "unfenced")
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ROUNDS_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PHASE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    STOPPED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    DIRECT_FIELD_NUMBER: _ClassVar[int]
    EMPTIED_FIELD_NUMBER: _ClassVar[int]
    UNFENCED_FIELD_NUMBER: _ClassVar[int]
    id: int
    kind: TransferKind
    phase: TransferPhase
    automatic: bool
    volumes: _containers.RepeatedScalarFieldContainer[str]
    from_node: str
    to_node: str
    copy: str
    snapshot: str
    snapshot_at_ms: int
    rounds: int
    failures: int
    wait_ms: int
    started_at_ms: int
    phase_since_ms: int
    stopped_at_ms: int
    workloads: _containers.RepeatedScalarFieldContainer[str]
    replicas: int
    pause_ms: int
    message: str
    progress: TaskProgress
    direct: bool
    emptied: _containers.RepeatedScalarFieldContainer[str]
    unfenced: bool
    def __init__(self, id: _Optional[int] = ..., kind: _Optional[_Union[TransferKind, str]] = ..., phase: _Optional[_Union[TransferPhase, str]] = ..., automatic: _Optional[bool] = ..., volumes: _Optional[_Iterable[str]] = ..., from_node: _Optional[str] = ..., to_node: _Optional[str] = ..., copy: _Optional[str] = ..., snapshot: _Optional[str] = ..., snapshot_at_ms: _Optional[int] = ..., rounds: _Optional[int] = ..., failures: _Optional[int] = ..., wait_ms: _Optional[int] = ..., started_at_ms: _Optional[int] = ..., phase_since_ms: _Optional[int] = ..., stopped_at_ms: _Optional[int] = ..., workloads: _Optional[_Iterable[str]] = ..., replicas: _Optional[int] = ..., pause_ms: _Optional[int] = ..., message: _Optional[str] = ..., progress: _Optional[_Union[TaskProgress, _Mapping]] = ..., direct: _Optional[bool] = ..., emptied: _Optional[_Iterable[str]] = ..., unfenced: _Optional[bool] = ...) -> None: ...

class VolumeScrub(_message.Message):
    __slots__ = ("id", "action", "urgent", "source", "started_at_ms", "finished_at_ms", "failure", "progress", "scrubbed_at_ms", "size_bytes", "files", "damaged_files")
    ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    SCRUBBED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_FILES_FIELD_NUMBER: _ClassVar[int]
    id: int
    action: _volume_task_pb2.ScrubAction
    urgent: bool
    source: str
    started_at_ms: int
    finished_at_ms: int
    failure: str
    progress: TaskProgress
    scrubbed_at_ms: int
    size_bytes: int
    files: int
    damaged_files: int
    def __init__(self, id: _Optional[int] = ..., action: _Optional[_Union[_volume_task_pb2.ScrubAction, str]] = ..., urgent: _Optional[bool] = ..., source: _Optional[str] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., failure: _Optional[str] = ..., progress: _Optional[_Union[TaskProgress, _Mapping]] = ..., scrubbed_at_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ..., files: _Optional[int] = ..., damaged_files: _Optional[int] = ...) -> None: ...

class VolumeDamage(_message.Message):
    __slots__ = ("report", "found_at_ms", "snapshots", "standbys")
    REPORT_FIELD_NUMBER: _ClassVar[int]
    FOUND_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    STANDBYS_FIELD_NUMBER: _ClassVar[int]
    report: _volume_task_pb2.DamageReport
    found_at_ms: int
    snapshots: _containers.RepeatedScalarFieldContainer[str]
    standbys: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, report: _Optional[_Union[_volume_task_pb2.DamageReport, _Mapping]] = ..., found_at_ms: _Optional[int] = ..., snapshots: _Optional[_Iterable[str]] = ..., standbys: _Optional[_Iterable[str]] = ...) -> None: ...

class VolumeWriter(_message.Message):
    __slots__ = ("workload", "references", "image_digests", "failed")
    class ImageDigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    workload: str
    references: _containers.RepeatedScalarFieldContainer[str]
    image_digests: _containers.ScalarMap[str, str]
    failed: bool
    def __init__(self, workload: _Optional[str] = ..., references: _Optional[_Iterable[str]] = ..., image_digests: _Optional[_Mapping[str, str]] = ..., failed: _Optional[bool] = ...) -> None: ...

class VolumeStatus(_message.Message):
    __slots__ = ("phase", "node_id", "uid", "epoch", "size_bytes", "node_size_bytes", "used_bytes", "message", "attachments", "transfer", "fill", "history", "copy_of", "kept_from", "scheduled_until_ms", "found_epoch", "thin", "sync", "standby", "left_by", "disk", "failed_at_ms", "fingerprint", "unchanged_since", "scrub", "damage", "snapshot_obstacle", "snapshot_days", "keepers", "schedule", "snapshots", "check", "accepted_index", "diverged", "vacated_node", "origin_volume", "unapplied_files", "left_files")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ATTACHMENTS_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    FILL_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    COPY_OF_FIELD_NUMBER: _ClassVar[int]
    KEPT_FROM_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    FOUND_EPOCH_FIELD_NUMBER: _ClassVar[int]
    THIN_FIELD_NUMBER: _ClassVar[int]
    SYNC_FIELD_NUMBER: _ClassVar[int]
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    LEFT_BY_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_SINCE_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    DAMAGE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_DAYS_FIELD_NUMBER: _ClassVar[int]
    KEEPERS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    DIVERGED_FIELD_NUMBER: _ClassVar[int]
    VACATED_NODE_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_VOLUME_FIELD_NUMBER: _ClassVar[int]
    UNAPPLIED_FILES_FIELD_NUMBER: _ClassVar[int]
    LEFT_FILES_FIELD_NUMBER: _ClassVar[int]
    phase: VolumePhase
    node_id: str
    uid: str
    epoch: int
    size_bytes: int
    node_size_bytes: int
    used_bytes: int
    message: str
    attachments: _containers.RepeatedScalarFieldContainer[str]
    transfer: VolumeTransfer
    fill: VolumeFill
    history: str
    copy_of: str
    kept_from: str
    scheduled_until_ms: int
    found_epoch: int
    thin: bool
    sync: VolumeSync
    standby: StandbyStatus
    left_by: _containers.RepeatedCompositeFieldContainer[VolumeWriter]
    disk: str
    failed_at_ms: int
    fingerprint: int
    unchanged_since: int
    scrub: VolumeScrub
    damage: VolumeDamage
    snapshot_obstacle: str
    snapshot_days: int
    keepers: _containers.RepeatedCompositeFieldContainer[_volume_task_pb2.RepositoryKeeper]
    schedule: str
    snapshots: SnapshotPolicy
    check: _volume_task_pb2.SnapshotCheck
    accepted_index: int
    diverged: bool
    vacated_node: str
    origin_volume: str
    unapplied_files: _containers.RepeatedScalarFieldContainer[str]
    left_files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, phase: _Optional[_Union[VolumePhase, str]] = ..., node_id: _Optional[str] = ..., uid: _Optional[str] = ..., epoch: _Optional[int] = ..., size_bytes: _Optional[int] = ..., node_size_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., message: _Optional[str] = ..., attachments: _Optional[_Iterable[str]] = ..., transfer: _Optional[_Union[VolumeTransfer, _Mapping]] = ..., fill: _Optional[_Union[VolumeFill, _Mapping]] = ..., history: _Optional[str] = ..., copy_of: _Optional[str] = ..., kept_from: _Optional[str] = ..., scheduled_until_ms: _Optional[int] = ..., found_epoch: _Optional[int] = ..., thin: _Optional[bool] = ..., sync: _Optional[_Union[VolumeSync, _Mapping]] = ..., standby: _Optional[_Union[StandbyStatus, _Mapping]] = ..., left_by: _Optional[_Iterable[_Union[VolumeWriter, _Mapping]]] = ..., disk: _Optional[str] = ..., failed_at_ms: _Optional[int] = ..., fingerprint: _Optional[int] = ..., unchanged_since: _Optional[int] = ..., scrub: _Optional[_Union[VolumeScrub, _Mapping]] = ..., damage: _Optional[_Union[VolumeDamage, _Mapping]] = ..., snapshot_obstacle: _Optional[str] = ..., snapshot_days: _Optional[int] = ..., keepers: _Optional[_Iterable[_Union[_volume_task_pb2.RepositoryKeeper, _Mapping]]] = ..., schedule: _Optional[str] = ..., snapshots: _Optional[_Union[SnapshotPolicy, _Mapping]] = ..., check: _Optional[_Union[_volume_task_pb2.SnapshotCheck, _Mapping]] = ..., accepted_index: _Optional[int] = ..., diverged: _Optional[bool] = ..., vacated_node: _Optional[str] = ..., origin_volume: _Optional[str] = ..., unapplied_files: _Optional[_Iterable[str]] = ..., left_files: _Optional[_Iterable[str]] = ...) -> None: ...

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
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[VolumeStatus, _Mapping]] = ..., deleting: _Optional[bool] = ...) -> None: ...

class PutVolumeRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: VolumeSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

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
    def __init__(self, volume: _Optional[_Union[PersistentVolume, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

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
    __slots__ = ("node_id", "volumes", "growth", "headroom", "pressure_detail")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    GROWTH_FIELD_NUMBER: _ClassVar[int]
    HEADROOM_FIELD_NUMBER: _ClassVar[int]
    PRESSURE_DETAIL_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    volumes: _containers.RepeatedCompositeFieldContainer[_types_pb2.VolumeObservation]
    growth: _containers.RepeatedCompositeFieldContainer[VolumeGrowth]
    headroom: _types_pb2.NodeHeadroom
    pressure_detail: str
    def __init__(self, node_id: _Optional[str] = ..., volumes: _Optional[_Iterable[_Union[_types_pb2.VolumeObservation, _Mapping]]] = ..., growth: _Optional[_Iterable[_Union[VolumeGrowth, _Mapping]]] = ..., headroom: _Optional[_Union[_types_pb2.NodeHeadroom, _Mapping]] = ..., pressure_detail: _Optional[str] = ...) -> None: ...

class VolumeGrowth(_message.Message):
    __slots__ = ("namespace", "name", "size_bytes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    size_bytes: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., size_bytes: _Optional[int] = ...) -> None: ...
