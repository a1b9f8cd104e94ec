# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class UpgradePhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UPGRADE_PHASE_UNSPECIFIED: _ClassVar[UpgradePhase]
    UPGRADE_PHASE_BACKING_UP: _ClassVar[UpgradePhase]
    UPGRADE_PHASE_RUNNING: _ClassVar[UpgradePhase]
    UPGRADE_PHASE_COMPLETE: _ClassVar[UpgradePhase]
    UPGRADE_PHASE_STOPPED: _ClassVar[UpgradePhase]
    UPGRADE_PHASE_CANCELLED: _ClassVar[UpgradePhase]
UPGRADE_PHASE_UNSPECIFIED: UpgradePhase
UPGRADE_PHASE_BACKING_UP: UpgradePhase
UPGRADE_PHASE_RUNNING: UpgradePhase
UPGRADE_PHASE_COMPLETE: UpgradePhase
UPGRADE_PHASE_STOPPED: UpgradePhase
UPGRADE_PHASE_CANCELLED: UpgradePhase

class Upgrade(_message.Message):
    __slots__ = ("metadata", "revision", "release", "phase", "started_at_ms", "backup", "turns", "setbacks", "skipped", "proven", "stop")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    TURNS_FIELD_NUMBER: _ClassVar[int]
    SETBACKS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    PROVEN_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    release: str
    phase: UpgradePhase
    started_at_ms: int
    backup: str
    turns: _containers.RepeatedCompositeFieldContainer[UpgradeTurn]
    setbacks: _containers.RepeatedCompositeFieldContainer[UpgradeSetback]
    skipped: _containers.RepeatedScalarFieldContainer[str]
    proven: _containers.RepeatedScalarFieldContainer[str]
    stop: UpgradeSetback
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., release: _Optional[str] = ..., phase: _Optional[_Union[UpgradePhase, str]] = ..., started_at_ms: _Optional[int] = ..., backup: _Optional[str] = ..., turns: _Optional[_Iterable[_Union[UpgradeTurn, _Mapping]]] = ..., setbacks: _Optional[_Iterable[_Union[UpgradeSetback, _Mapping]]] = ..., skipped: _Optional[_Iterable[str]] = ..., proven: _Optional[_Iterable[str]] = ..., stop: _Optional[_Union[UpgradeSetback, _Mapping]] = ...) -> None: ...

class UpgradeTurn(_message.Message):
    __slots__ = ("machine", "release", "request_id", "installing", "since_ms")
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    INSTALLING_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    machine: str
    release: str
    request_id: str
    installing: bool
    since_ms: int
    def __init__(self, machine: _Optional[str] = ..., release: _Optional[str] = ..., request_id: _Optional[str] = ..., installing: _Optional[bool] = ..., since_ms: _Optional[int] = ...) -> None: ...

class UpgradeSetback(_message.Message):
    __slots__ = ("machine", "reason", "message", "failures", "rollbacks", "retry_at_ms")
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    ROLLBACKS_FIELD_NUMBER: _ClassVar[int]
    RETRY_AT_MS_FIELD_NUMBER: _ClassVar[int]
    machine: str
    reason: str
    message: str
    failures: int
    rollbacks: int
    retry_at_ms: int
    def __init__(self, machine: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., failures: _Optional[int] = ..., rollbacks: _Optional[int] = ..., retry_at_ms: _Optional[int] = ...) -> None: ...

class CoordinatorRelease(_message.Message):
    __slots__ = ("metadata", "revision", "status", "stored", "problem")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    status: _types_pb2.ReleaseStatus
    stored: _containers.RepeatedScalarFieldContainer[str]
    problem: str
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., status: _Optional[_Union[_types_pb2.ReleaseStatus, _Mapping]] = ..., stored: _Optional[_Iterable[str]] = ..., problem: _Optional[str] = ...) -> None: ...

class MachineUpgrade(_message.Message):
    __slots__ = ("machine", "version", "state", "reason", "message")
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    machine: str
    version: str
    state: str
    reason: str
    message: str
    def __init__(self, machine: _Optional[str] = ..., version: _Optional[str] = ..., state: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class UpgradeStatus(_message.Message):
    __slots__ = ("upgrade", "machines", "waiting_for")
    UPGRADE_FIELD_NUMBER: _ClassVar[int]
    MACHINES_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    upgrade: Upgrade
    machines: _containers.RepeatedCompositeFieldContainer[MachineUpgrade]
    waiting_for: str
    def __init__(self, upgrade: _Optional[_Union[Upgrade, _Mapping]] = ..., machines: _Optional[_Iterable[_Union[MachineUpgrade, _Mapping]]] = ..., waiting_for: _Optional[str] = ...) -> None: ...

class PlanUpgradeRequest(_message.Message):
    __slots__ = ("root", "targets", "skip", "release")
    ROOT_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    SKIP_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    root: bytes
    targets: bytes
    skip: _containers.RepeatedScalarFieldContainer[str]
    release: str
    def __init__(self, root: _Optional[bytes] = ..., targets: _Optional[bytes] = ..., skip: _Optional[_Iterable[str]] = ..., release: _Optional[str] = ...) -> None: ...

class PlanUpgradeResponse(_message.Message):
    __slots__ = ("status", "attaches")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ATTACHES_FIELD_NUMBER: _ClassVar[int]
    status: UpgradeStatus
    attaches: bool
    def __init__(self, status: _Optional[_Union[UpgradeStatus, _Mapping]] = ..., attaches: _Optional[bool] = ...) -> None: ...

class StartUpgradeRequest(_message.Message):
    __slots__ = ("release", "skip")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    SKIP_FIELD_NUMBER: _ClassVar[int]
    release: str
    skip: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, release: _Optional[str] = ..., skip: _Optional[_Iterable[str]] = ...) -> None: ...

class StartUpgradeResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: UpgradeStatus
    def __init__(self, status: _Optional[_Union[UpgradeStatus, _Mapping]] = ...) -> None: ...

class GetUpgradeRequest(_message.Message):
    __slots__ = ("omit_machines",)
    OMIT_MACHINES_FIELD_NUMBER: _ClassVar[int]
    omit_machines: bool
    def __init__(self, omit_machines: _Optional[bool] = ...) -> None: ...

class GetUpgradeResponse(_message.Message):
    __slots__ = ("status", "architectures", "trusted_keys", "release_key_id")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ARCHITECTURES_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_KEYS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    status: UpgradeStatus
    architectures: _containers.RepeatedScalarFieldContainer[str]
    trusted_keys: _containers.RepeatedCompositeFieldContainer[TrustedKey]
    release_key_id: str
    def __init__(self, status: _Optional[_Union[UpgradeStatus, _Mapping]] = ..., architectures: _Optional[_Iterable[str]] = ..., trusted_keys: _Optional[_Iterable[_Union[TrustedKey, _Mapping]]] = ..., release_key_id: _Optional[str] = ...) -> None: ...

class TrustedKey(_message.Message):
    __slots__ = ("key_id", "machines")
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    MACHINES_FIELD_NUMBER: _ClassVar[int]
    key_id: str
    machines: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, key_id: _Optional[str] = ..., machines: _Optional[_Iterable[str]] = ...) -> None: ...

class CancelUpgradeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CancelUpgradeResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: UpgradeStatus
    def __init__(self, status: _Optional[_Union[UpgradeStatus, _Mapping]] = ...) -> None: ...

class AdvanceUpgrade(_message.Message):
    __slots__ = ("upgrade", "events", "current")
    UPGRADE_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    upgrade: Upgrade
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    current: bool
    def __init__(self, upgrade: _Optional[_Union[Upgrade, _Mapping]] = ..., events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., current: _Optional[bool] = ...) -> None: ...

class ReportCoordinatorRelease(_message.Message):
    __slots__ = ("report",)
    REPORT_FIELD_NUMBER: _ClassVar[int]
    report: CoordinatorRelease
    def __init__(self, report: _Optional[_Union[CoordinatorRelease, _Mapping]] = ...) -> None: ...
