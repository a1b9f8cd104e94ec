# mypy: ignore-errors
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppUpdatePhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    APP_UPDATE_PHASE_UNSPECIFIED: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_PULLING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_COPYING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_STOPPING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_SNAPSHOTTING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_VERIFYING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_REVERTING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_RESTORING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_RECOVERING: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_SUCCEEDED: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_ABORTED: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_ROLLED_BACK: _ClassVar[AppUpdatePhase]
    APP_UPDATE_PHASE_FAILED: _ClassVar[AppUpdatePhase]
APP_UPDATE_PHASE_UNSPECIFIED: AppUpdatePhase
APP_UPDATE_PHASE_PULLING: AppUpdatePhase
APP_UPDATE_PHASE_COPYING: AppUpdatePhase
APP_UPDATE_PHASE_STOPPING: AppUpdatePhase
APP_UPDATE_PHASE_SNAPSHOTTING: AppUpdatePhase
APP_UPDATE_PHASE_VERIFYING: AppUpdatePhase
APP_UPDATE_PHASE_REVERTING: AppUpdatePhase
APP_UPDATE_PHASE_RESTORING: AppUpdatePhase
APP_UPDATE_PHASE_RECOVERING: AppUpdatePhase
APP_UPDATE_PHASE_SUCCEEDED: AppUpdatePhase
APP_UPDATE_PHASE_ABORTED: AppUpdatePhase
APP_UPDATE_PHASE_ROLLED_BACK: AppUpdatePhase
APP_UPDATE_PHASE_FAILED: AppUpdatePhase

class AppUpdatePolicy(_message.Message):
    __slots__ = ("schedule", "time_zone", "report_only", "restore_data", "exclude_volumes", "timeout_ms", "settle_ms", "keep")
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    REPORT_ONLY_FIELD_NUMBER: _ClassVar[int]
    RESTORE_DATA_FIELD_NUMBER: _ClassVar[int]
    EXCLUDE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    SETTLE_MS_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    schedule: str
    time_zone: str
    report_only: bool
    restore_data: bool
    exclude_volumes: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    settle_ms: int
    keep: int
    def __init__(self, schedule: _Optional[str] = ..., time_zone: _Optional[str] = ..., report_only: _Optional[bool] = ..., restore_data: _Optional[bool] = ..., exclude_volumes: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ..., settle_ms: _Optional[int] = ..., keep: _Optional[int] = ...) -> None: ...

class AppImageChange(_message.Message):
    __slots__ = ("reference", "before", "after")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    reference: str
    before: str
    after: str
    def __init__(self, reference: _Optional[str] = ..., before: _Optional[str] = ..., after: _Optional[str] = ...) -> None: ...

class AppUpdateWorkload(_message.Message):
    __slots__ = ("name", "condition", "images")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    name: str
    condition: str
    images: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., condition: _Optional[str] = ..., images: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AppUpdateVolume(_message.Message):
    __slots__ = ("name", "shared", "copy", "before", "kept", "epoch", "restored")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    name: str
    shared: bool
    copy: str
    before: str
    kept: str
    epoch: int
    restored: bool
    def __init__(self, name: _Optional[str] = ..., shared: _Optional[bool] = ..., copy: _Optional[str] = ..., before: _Optional[str] = ..., kept: _Optional[str] = ..., epoch: _Optional[int] = ..., restored: _Optional[bool] = ...) -> None: ...

class AppUpdate(_message.Message):
    __slots__ = ("number", "id", "phase", "actor", "restore_data", "undoes", "revision", "images", "workloads", "volumes", "cause", "message", "started_at_ms", "phase_since_ms", "restarts", "restarted_at_ms", "retries", "replica", "undoes_revision", "watched_routes", "restores", "stops")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    RESTORE_DATA_FIELD_NUMBER: _ClassVar[int]
    UNDOES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PHASE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    RESTARTS_FIELD_NUMBER: _ClassVar[int]
    RESTARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    UNDOES_REVISION_FIELD_NUMBER: _ClassVar[int]
    WATCHED_ROUTES_FIELD_NUMBER: _ClassVar[int]
    RESTORES_FIELD_NUMBER: _ClassVar[int]
    STOPS_FIELD_NUMBER: _ClassVar[int]
    number: int
    id: int
    phase: AppUpdatePhase
    actor: str
    restore_data: bool
    undoes: int
    revision: int
    images: _containers.RepeatedCompositeFieldContainer[AppImageChange]
    workloads: _containers.RepeatedCompositeFieldContainer[AppUpdateWorkload]
    volumes: _containers.RepeatedCompositeFieldContainer[AppUpdateVolume]
    cause: str
    message: str
    started_at_ms: int
    phase_since_ms: int
    restarts: int
    restarted_at_ms: int
    retries: int
    replica: str
    undoes_revision: int
    watched_routes: _containers.RepeatedScalarFieldContainer[str]
    restores: str
    stops: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, number: _Optional[int] = ..., id: _Optional[int] = ..., phase: _Optional[_Union[AppUpdatePhase, str]] = ..., actor: _Optional[str] = ..., restore_data: _Optional[bool] = ..., undoes: _Optional[int] = ..., revision: _Optional[int] = ..., images: _Optional[_Iterable[_Union[AppImageChange, _Mapping]]] = ..., workloads: _Optional[_Iterable[_Union[AppUpdateWorkload, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[AppUpdateVolume, _Mapping]]] = ..., cause: _Optional[str] = ..., message: _Optional[str] = ..., started_at_ms: _Optional[int] = ..., phase_since_ms: _Optional[int] = ..., restarts: _Optional[int] = ..., restarted_at_ms: _Optional[int] = ..., retries: _Optional[int] = ..., replica: _Optional[str] = ..., undoes_revision: _Optional[int] = ..., watched_routes: _Optional[_Iterable[str]] = ..., restores: _Optional[str] = ..., stops: _Optional[_Iterable[str]] = ...) -> None: ...

class AppUpdateState(_message.Message):
    __slots__ = ("updates", "checked_at_ms", "available", "unchecked", "obstacle", "failed_digests", "scheduled_until_ms", "schedule")
    class UncheckedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    CHECKED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    UNCHECKED_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    FAILED_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    updates: _containers.RepeatedCompositeFieldContainer[AppUpdate]
    checked_at_ms: int
    available: _containers.RepeatedCompositeFieldContainer[AppImageChange]
    unchecked: _containers.ScalarMap[str, str]
    obstacle: str
    failed_digests: _containers.RepeatedScalarFieldContainer[str]
    scheduled_until_ms: int
    schedule: str
    def __init__(self, updates: _Optional[_Iterable[_Union[AppUpdate, _Mapping]]] = ..., checked_at_ms: _Optional[int] = ..., available: _Optional[_Iterable[_Union[AppImageChange, _Mapping]]] = ..., unchecked: _Optional[_Mapping[str, str]] = ..., obstacle: _Optional[str] = ..., failed_digests: _Optional[_Iterable[str]] = ..., scheduled_until_ms: _Optional[int] = ..., schedule: _Optional[str] = ...) -> None: ...

class UpdateAppRequest(_message.Message):
    __slots__ = ("namespace", "name", "check", "restore_data", "erase_data")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    RESTORE_DATA_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    check: bool
    restore_data: bool
    erase_data: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., check: _Optional[bool] = ..., restore_data: _Optional[bool] = ..., erase_data: _Optional[bool] = ...) -> None: ...

class UpdateAppResponse(_message.Message):
    __slots__ = ("state", "number", "unprotected")
    STATE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    UNPROTECTED_FIELD_NUMBER: _ClassVar[int]
    state: AppUpdateState
    number: int
    unprotected: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, state: _Optional[_Union[AppUpdateState, _Mapping]] = ..., number: _Optional[int] = ..., unprotected: _Optional[_Iterable[str]] = ...) -> None: ...

class UndoAppUpdateRequest(_message.Message):
    __slots__ = ("namespace", "name", "dry_run", "erase_data", "allow_wider", "keep_closed")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    KEEP_CLOSED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    dry_run: bool
    erase_data: bool
    allow_wider: bool
    keep_closed: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., dry_run: _Optional[bool] = ..., erase_data: _Optional[bool] = ..., allow_wider: _Optional[bool] = ..., keep_closed: _Optional[bool] = ...) -> None: ...

class UndoAppUpdateResponse(_message.Message):
    __slots__ = ("update", "unprotected")
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    UNPROTECTED_FIELD_NUMBER: _ClassVar[int]
    update: AppUpdate
    unprotected: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, update: _Optional[_Union[AppUpdate, _Mapping]] = ..., unprotected: _Optional[_Iterable[str]] = ...) -> None: ...

class CancelAppUpdateRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class CancelAppUpdateResponse(_message.Message):
    __slots__ = ("update",)
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    update: AppUpdate
    def __init__(self, update: _Optional[_Union[AppUpdate, _Mapping]] = ...) -> None: ...

class AdvanceAppUpdate(_message.Message):
    __slots__ = ("namespace", "name", "planned_at_index", "state", "workloads", "images", "cause", "events", "rolled_back")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PLANNED_AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    planned_at_index: int
    state: AppUpdateState
    workloads: _containers.RepeatedCompositeFieldContainer[AppUpdateWorkload]
    images: _containers.ScalarMap[str, str]
    cause: str
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    rolled_back: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., planned_at_index: _Optional[int] = ..., state: _Optional[_Union[AppUpdateState, _Mapping]] = ..., workloads: _Optional[_Iterable[_Union[AppUpdateWorkload, _Mapping]]] = ..., images: _Optional[_Mapping[str, str]] = ..., cause: _Optional[str] = ..., events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., rolled_back: _Optional[_Iterable[str]] = ...) -> None: ...

class AdvancePreparation(_message.Message):
    __slots__ = ("namespace", "name", "generation", "before", "after", "warning")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    generation: int
    before: _types_pb2.Preparation
    after: _types_pb2.Preparation
    warning: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., generation: _Optional[int] = ..., before: _Optional[_Union[_types_pb2.Preparation, _Mapping]] = ..., after: _Optional[_Union[_types_pb2.Preparation, _Mapping]] = ..., warning: _Optional[str] = ...) -> None: ...

class JudgeAppRevision(_message.Message):
    __slots__ = ("namespace", "name", "number", "outcome", "failure")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    number: int
    outcome: str
    failure: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., number: _Optional[int] = ..., outcome: _Optional[str] = ..., failure: _Optional[str] = ...) -> None: ...
