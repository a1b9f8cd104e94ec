# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DeviceClass(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DEVICE_CLASS_UNSPECIFIED: _ClassVar[DeviceClass]
    DEVICE_CLASS_PHONE: _ClassVar[DeviceClass]
    DEVICE_CLASS_LAPTOP: _ClassVar[DeviceClass]
    DEVICE_CLASS_DESKTOP: _ClassVar[DeviceClass]
    DEVICE_CLASS_SERVER: _ClassVar[DeviceClass]
    DEVICE_CLASS_GATEWAY: _ClassVar[DeviceClass]
    DEVICE_CLASS_VPS: _ClassVar[DeviceClass]

class NodeState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_STATE_UNSPECIFIED: _ClassVar[NodeState]
    NODE_STATE_ENROLLING: _ClassVar[NodeState]
    NODE_STATE_READY: _ClassVar[NodeState]
    NODE_STATE_UNREACHABLE: _ClassVar[NodeState]
    NODE_STATE_LOST: _ClassVar[NodeState]

class ReplicaPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REPLICA_PHASE_UNSPECIFIED: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_PENDING: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_ASSIGNED: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_PREPARING: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_STARTING: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_RUNNING: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_READY: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_STOPPING: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_SUCCEEDED: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_FAILED: _ClassVar[ReplicaPhase]
    REPLICA_PHASE_LOST: _ClassVar[ReplicaPhase]

class WorkloadPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKLOAD_PHASE_UNSPECIFIED: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_PENDING: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_PROGRESSING: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_AVAILABLE: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_DEGRADED: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_FAILED: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_TERMINATING: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_STOPPED: _ClassVar[WorkloadPhase]
    WORKLOAD_PHASE_SLEEPING: _ClassVar[WorkloadPhase]

class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLE_UNSPECIFIED: _ClassVar[Role]
    ROLE_VIEWER: _ClassVar[Role]
    ROLE_OPERATOR: _ClassVar[Role]
    ROLE_ADMIN: _ClassVar[Role]
    ROLE_TASKS: _ClassVar[Role]

class Severity(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SEVERITY_UNSPECIFIED: _ClassVar[Severity]
    SEVERITY_INFO: _ClassVar[Severity]
    SEVERITY_WARNING: _ClassVar[Severity]
    SEVERITY_ERROR: _ClassVar[Severity]

class VolumePresence(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VOLUME_PRESENCE_UNSPECIFIED: _ClassVar[VolumePresence]
    VOLUME_PRESENCE_PRESENT: _ClassVar[VolumePresence]
    VOLUME_PRESENCE_FAILED: _ClassVar[VolumePresence]
    VOLUME_PRESENCE_MISSING: _ClassVar[VolumePresence]
    VOLUME_PRESENCE_DELETED: _ClassVar[VolumePresence]

class RolloutAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLLOUT_ACTION_UNSPECIFIED: _ClassVar[RolloutAction]
    ROLLOUT_ACTION_PAUSE: _ClassVar[RolloutAction]
    ROLLOUT_ACTION_RESUME: _ClassVar[RolloutAction]
    ROLLOUT_ACTION_PROMOTE: _ClassVar[RolloutAction]
    ROLLOUT_ACTION_UNDO: _ClassVar[RolloutAction]

class RolloutPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLLOUT_PHASE_UNSPECIFIED: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_PROGRESSING: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_PAUSED: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_AWAITING_PROMOTION: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_COMPLETE: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_FAILED: _ClassVar[RolloutPhase]
    ROLLOUT_PHASE_ROLLED_BACK: _ClassVar[RolloutPhase]

class RunPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RUN_PHASE_UNSPECIFIED: _ClassVar[RunPhase]
    RUN_PHASE_RUNNING: _ClassVar[RunPhase]
    RUN_PHASE_SUCCEEDED: _ClassVar[RunPhase]
    RUN_PHASE_FAILED: _ClassVar[RunPhase]
    RUN_PHASE_SKIPPED: _ClassVar[RunPhase]
DEVICE_CLASS_UNSPECIFIED: DeviceClass
DEVICE_CLASS_PHONE: DeviceClass
DEVICE_CLASS_LAPTOP: DeviceClass
DEVICE_CLASS_DESKTOP: DeviceClass
DEVICE_CLASS_SERVER: DeviceClass
DEVICE_CLASS_GATEWAY: DeviceClass
DEVICE_CLASS_VPS: DeviceClass
NODE_STATE_UNSPECIFIED: NodeState
NODE_STATE_ENROLLING: NodeState
NODE_STATE_READY: NodeState
NODE_STATE_UNREACHABLE: NodeState
NODE_STATE_LOST: NodeState
REPLICA_PHASE_UNSPECIFIED: ReplicaPhase
REPLICA_PHASE_PENDING: ReplicaPhase
REPLICA_PHASE_ASSIGNED: ReplicaPhase
REPLICA_PHASE_PREPARING: ReplicaPhase
REPLICA_PHASE_STARTING: ReplicaPhase
REPLICA_PHASE_RUNNING: ReplicaPhase
REPLICA_PHASE_READY: ReplicaPhase
REPLICA_PHASE_STOPPING: ReplicaPhase
REPLICA_PHASE_SUCCEEDED: ReplicaPhase
REPLICA_PHASE_FAILED: ReplicaPhase
REPLICA_PHASE_LOST: ReplicaPhase
WORKLOAD_PHASE_UNSPECIFIED: WorkloadPhase
WORKLOAD_PHASE_PENDING: WorkloadPhase
WORKLOAD_PHASE_PROGRESSING: WorkloadPhase
WORKLOAD_PHASE_AVAILABLE: WorkloadPhase
WORKLOAD_PHASE_DEGRADED: WorkloadPhase
WORKLOAD_PHASE_FAILED: WorkloadPhase
WORKLOAD_PHASE_TERMINATING: WorkloadPhase
WORKLOAD_PHASE_STOPPED: WorkloadPhase
WORKLOAD_PHASE_SLEEPING: WorkloadPhase
ROLE_UNSPECIFIED: Role
ROLE_VIEWER: Role
ROLE_OPERATOR: Role
ROLE_ADMIN: Role
ROLE_TASKS: Role
SEVERITY_UNSPECIFIED: Severity
SEVERITY_INFO: Severity
SEVERITY_WARNING: Severity
SEVERITY_ERROR: Severity
VOLUME_PRESENCE_UNSPECIFIED: VolumePresence
VOLUME_PRESENCE_PRESENT: VolumePresence
VOLUME_PRESENCE_FAILED: VolumePresence
VOLUME_PRESENCE_MISSING: VolumePresence
VOLUME_PRESENCE_DELETED: VolumePresence
ROLLOUT_ACTION_UNSPECIFIED: RolloutAction
ROLLOUT_ACTION_PAUSE: RolloutAction
ROLLOUT_ACTION_RESUME: RolloutAction
ROLLOUT_ACTION_PROMOTE: RolloutAction
ROLLOUT_ACTION_UNDO: RolloutAction
ROLLOUT_PHASE_UNSPECIFIED: RolloutPhase
ROLLOUT_PHASE_PROGRESSING: RolloutPhase
ROLLOUT_PHASE_PAUSED: RolloutPhase
ROLLOUT_PHASE_AWAITING_PROMOTION: RolloutPhase
ROLLOUT_PHASE_COMPLETE: RolloutPhase
ROLLOUT_PHASE_FAILED: RolloutPhase
ROLLOUT_PHASE_ROLLED_BACK: RolloutPhase
RUN_PHASE_UNSPECIFIED: RunPhase
RUN_PHASE_RUNNING: RunPhase
RUN_PHASE_SUCCEEDED: RunPhase
RUN_PHASE_FAILED: RunPhase
RUN_PHASE_SKIPPED: RunPhase

class Taint(_message.Message):
    __slots__ = ("key", "value", "effect")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: str
    effect: _spec_pb2.TaintEffect
    def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ..., effect: _Optional[_Union[_spec_pb2.TaintEffect, str]] = ...) -> None: ...

class Feature(_message.Message):
    __slots__ = ("name", "available", "detail")
    NAME_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    name: str
    available: bool
    detail: str
    def __init__(self, name: _Optional[str] = ..., available: _Optional[bool] = ..., detail: _Optional[str] = ...) -> None: ...

class RuntimeInfo(_message.Message):
    __slots__ = ("name", "version", "available", "detail")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: str
    available: bool
    detail: str
    def __init__(self, name: _Optional[str] = ..., version: _Optional[str] = ..., available: _Optional[bool] = ..., detail: _Optional[str] = ...) -> None: ...

class DeviceInfo(_message.Message):
    __slots__ = ("device_class", "arch", "os", "kernel", "hostname", "agent_version", "capacity", "iops_class", "gpus", "power_source", "metered", "runtimes", "features", "addresses", "labels", "owner", "spec_schema", "release", "cdi_devices")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DEVICE_CLASS_FIELD_NUMBER: _ClassVar[int]
    ARCH_FIELD_NUMBER: _ClassVar[int]
    OS_FIELD_NUMBER: _ClassVar[int]
    KERNEL_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    AGENT_VERSION_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_FIELD_NUMBER: _ClassVar[int]
    IOPS_CLASS_FIELD_NUMBER: _ClassVar[int]
    GPUS_FIELD_NUMBER: _ClassVar[int]
    POWER_SOURCE_FIELD_NUMBER: _ClassVar[int]
    METERED_FIELD_NUMBER: _ClassVar[int]
    RUNTIMES_FIELD_NUMBER: _ClassVar[int]
    FEATURES_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    SPEC_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CDI_DEVICES_FIELD_NUMBER: _ClassVar[int]
    device_class: DeviceClass
    arch: str
    os: str
    kernel: str
    hostname: str
    agent_version: str
    capacity: _spec_pb2.ResourceAmounts
    iops_class: str
    gpus: int
    power_source: str
    metered: bool
    runtimes: _containers.RepeatedCompositeFieldContainer[RuntimeInfo]
    features: _containers.RepeatedCompositeFieldContainer[Feature]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    owner: OwnerTerms
    spec_schema: int
    release: ReleaseStatus
    cdi_devices: _containers.RepeatedCompositeFieldContainer[CdiDevice]
    def __init__(self, device_class: _Optional[_Union[DeviceClass, str]] = ..., arch: _Optional[str] = ..., os: _Optional[str] = ..., kernel: _Optional[str] = ..., hostname: _Optional[str] = ..., agent_version: _Optional[str] = ..., capacity: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., iops_class: _Optional[str] = ..., gpus: _Optional[int] = ..., power_source: _Optional[str] = ..., metered: _Optional[bool] = ..., runtimes: _Optional[_Iterable[_Union[RuntimeInfo, _Mapping]]] = ..., features: _Optional[_Iterable[_Union[Feature, _Mapping]]] = ..., addresses: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., owner: _Optional[_Union[OwnerTerms, _Mapping]] = ..., spec_schema: _Optional[int] = ..., release: _Optional[_Union[ReleaseStatus, _Mapping]] = ..., cdi_devices: _Optional[_Iterable[_Union[CdiDevice, _Mapping]]] = ...) -> None: ...

class CdiDevice(_message.Message):
    __slots__ = ("name", "aliases", "files", "model", "memory_bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    aliases: _containers.RepeatedScalarFieldContainer[str]
    files: _containers.RepeatedScalarFieldContainer[str]
    model: str
    memory_bytes: int
    def __init__(self, name: _Optional[str] = ..., aliases: _Optional[_Iterable[str]] = ..., files: _Optional[_Iterable[str]] = ..., model: _Optional[str] = ..., memory_bytes: _Optional[int] = ...) -> None: ...

class GpuAllocation(_message.Message):
    __slots__ = ("container", "device", "shared")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    container: str
    device: CdiDevice
    shared: bool
    def __init__(self, container: _Optional[str] = ..., device: _Optional[_Union[CdiDevice, _Mapping]] = ..., shared: _Optional[bool] = ...) -> None: ...

class ReleaseStatus(_message.Message):
    __slots__ = ("version", "serial", "arch", "root_id", "unable_reason", "unable_message", "installing", "result")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    ARCH_FIELD_NUMBER: _ClassVar[int]
    ROOT_ID_FIELD_NUMBER: _ClassVar[int]
    UNABLE_REASON_FIELD_NUMBER: _ClassVar[int]
    UNABLE_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    INSTALLING_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    version: str
    serial: int
    arch: str
    root_id: str
    unable_reason: str
    unable_message: str
    installing: str
    result: UpgradeResult
    def __init__(self, version: _Optional[str] = ..., serial: _Optional[int] = ..., arch: _Optional[str] = ..., root_id: _Optional[str] = ..., unable_reason: _Optional[str] = ..., unable_message: _Optional[str] = ..., installing: _Optional[str] = ..., result: _Optional[_Union[UpgradeResult, _Mapping]] = ...) -> None: ...

class UpgradeResult(_message.Message):
    __slots__ = ("request_id", "version", "outcome", "reason", "message", "retryable")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    version: str
    outcome: str
    reason: str
    message: str
    retryable: bool
    def __init__(self, request_id: _Optional[str] = ..., version: _Optional[str] = ..., outcome: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., retryable: _Optional[bool] = ...) -> None: ...

class OwnerTerms(_message.Message):
    __slots__ = ("share_percent", "hours", "battery_floor_percent", "battery_resume_percent", "allow_metered", "namespaces", "accepting", "not_accepting_reason", "evicting", "volume_bytes", "host_paths", "devices")
    SHARE_PERCENT_FIELD_NUMBER: _ClassVar[int]
    HOURS_FIELD_NUMBER: _ClassVar[int]
    BATTERY_FLOOR_PERCENT_FIELD_NUMBER: _ClassVar[int]
    BATTERY_RESUME_PERCENT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_METERED_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTING_FIELD_NUMBER: _ClassVar[int]
    NOT_ACCEPTING_REASON_FIELD_NUMBER: _ClassVar[int]
    EVICTING_FIELD_NUMBER: _ClassVar[int]
    VOLUME_BYTES_FIELD_NUMBER: _ClassVar[int]
    HOST_PATHS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    share_percent: int
    hours: _containers.RepeatedScalarFieldContainer[str]
    battery_floor_percent: int
    battery_resume_percent: int
    allow_metered: bool
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    accepting: bool
    not_accepting_reason: str
    evicting: bool
    volume_bytes: int
    host_paths: _containers.RepeatedScalarFieldContainer[str]
    devices: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, share_percent: _Optional[int] = ..., hours: _Optional[_Iterable[str]] = ..., battery_floor_percent: _Optional[int] = ..., battery_resume_percent: _Optional[int] = ..., allow_metered: _Optional[bool] = ..., namespaces: _Optional[_Iterable[str]] = ..., accepting: _Optional[bool] = ..., not_accepting_reason: _Optional[str] = ..., evicting: _Optional[bool] = ..., volume_bytes: _Optional[int] = ..., host_paths: _Optional[_Iterable[str]] = ..., devices: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeGrant(_message.Message):
    __slots__ = ("node", "host_paths", "devices", "host_namespaces", "capabilities", "sysctls", "privileged")
    NODE_FIELD_NUMBER: _ClassVar[int]
    HOST_PATHS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    HOST_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    node: str
    host_paths: _containers.RepeatedScalarFieldContainer[str]
    devices: _containers.RepeatedScalarFieldContainer[str]
    host_namespaces: _containers.RepeatedScalarFieldContainer[str]
    capabilities: _containers.RepeatedScalarFieldContainer[str]
    sysctls: _containers.RepeatedScalarFieldContainer[str]
    privileged: bool
    def __init__(self, node: _Optional[str] = ..., host_paths: _Optional[_Iterable[str]] = ..., devices: _Optional[_Iterable[str]] = ..., host_namespaces: _Optional[_Iterable[str]] = ..., capabilities: _Optional[_Iterable[str]] = ..., sysctls: _Optional[_Iterable[str]] = ..., privileged: _Optional[bool] = ...) -> None: ...

class NodeUsage(_message.Message):
    __slots__ = ("cpu_millis", "memory_bytes", "storage_bytes", "battery_percent", "power_source", "metered", "rtt_us", "pressure", "sampled", "failing_log_pushes", "volume_room_bytes", "pressure_detail")
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    STORAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    BATTERY_PERCENT_FIELD_NUMBER: _ClassVar[int]
    POWER_SOURCE_FIELD_NUMBER: _ClassVar[int]
    METERED_FIELD_NUMBER: _ClassVar[int]
    RTT_US_FIELD_NUMBER: _ClassVar[int]
    PRESSURE_FIELD_NUMBER: _ClassVar[int]
    SAMPLED_FIELD_NUMBER: _ClassVar[int]
    FAILING_LOG_PUSHES_FIELD_NUMBER: _ClassVar[int]
    VOLUME_ROOM_BYTES_FIELD_NUMBER: _ClassVar[int]
    PRESSURE_DETAIL_FIELD_NUMBER: _ClassVar[int]
    cpu_millis: int
    memory_bytes: int
    storage_bytes: int
    battery_percent: int
    power_source: str
    metered: bool
    rtt_us: int
    pressure: _containers.RepeatedScalarFieldContainer[str]
    sampled: bool
    failing_log_pushes: _containers.RepeatedScalarFieldContainer[str]
    volume_room_bytes: int
    pressure_detail: str
    def __init__(self, cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., storage_bytes: _Optional[int] = ..., battery_percent: _Optional[int] = ..., power_source: _Optional[str] = ..., metered: _Optional[bool] = ..., rtt_us: _Optional[int] = ..., pressure: _Optional[_Iterable[str]] = ..., sampled: _Optional[bool] = ..., failing_log_pushes: _Optional[_Iterable[str]] = ..., volume_room_bytes: _Optional[int] = ..., pressure_detail: _Optional[str] = ...) -> None: ...

class NodeHeadroom(_message.Message):
    __slots__ = ("disk_bytes", "pressure")
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    PRESSURE_FIELD_NUMBER: _ClassVar[int]
    disk_bytes: int
    pressure: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, disk_bytes: _Optional[int] = ..., pressure: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeReliability(_message.Message):
    __slots__ = ("available_permille", "losses_milli", "failed_starts_milli", "updated_at_ms", "first_ready_at_ms", "short_absences_milli", "short_absence_ms", "absent_since_ms")
    AVAILABLE_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    LOSSES_MILLI_FIELD_NUMBER: _ClassVar[int]
    FAILED_STARTS_MILLI_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FIRST_READY_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SHORT_ABSENCES_MILLI_FIELD_NUMBER: _ClassVar[int]
    SHORT_ABSENCE_MS_FIELD_NUMBER: _ClassVar[int]
    ABSENT_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    available_permille: int
    losses_milli: int
    failed_starts_milli: int
    updated_at_ms: int
    first_ready_at_ms: int
    short_absences_milli: int
    short_absence_ms: int
    absent_since_ms: int
    def __init__(self, available_permille: _Optional[int] = ..., losses_milli: _Optional[int] = ..., failed_starts_milli: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., first_ready_at_ms: _Optional[int] = ..., short_absences_milli: _Optional[int] = ..., short_absence_ms: _Optional[int] = ..., absent_since_ms: _Optional[int] = ...) -> None: ...

class NodePresence(_message.Message):
    __slots__ = ("online_permille", "updated_at_ms")
    ONLINE_PERMILLE_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    online_permille: _containers.RepeatedScalarFieldContainer[int]
    updated_at_ms: int
    def __init__(self, online_permille: _Optional[_Iterable[int]] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class NodeNetwork(_message.Message):
    __slots__ = ("subnets", "endpoints", "refused", "relays", "host_networks")
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    RELAYS_FIELD_NUMBER: _ClassVar[int]
    HOST_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    subnets: _containers.RepeatedScalarFieldContainer[str]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    refused: str
    relays: bool
    host_networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, subnets: _Optional[_Iterable[str]] = ..., endpoints: _Optional[_Iterable[str]] = ..., refused: _Optional[str] = ..., relays: _Optional[bool] = ..., host_networks: _Optional[_Iterable[str]] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ("id", "region", "zone", "labels", "taints", "cordoned", "draining", "state", "state_reason", "state_since_ms", "device", "public_key_sha256", "certificate_serial", "certificate_expires_at_ms", "enrolled_at_ms", "revision", "token_id", "reliability", "presence", "clock_skew_ms", "network", "headroom")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    TAINTS_FIELD_NUMBER: _ClassVar[int]
    CORDONED_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATE_REASON_FIELD_NUMBER: _ClassVar[int]
    STATE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ENROLLED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    RELIABILITY_FIELD_NUMBER: _ClassVar[int]
    PRESENCE_FIELD_NUMBER: _ClassVar[int]
    CLOCK_SKEW_MS_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    HEADROOM_FIELD_NUMBER: _ClassVar[int]
    id: str
    region: str
    zone: str
    labels: _containers.ScalarMap[str, str]
    taints: _containers.RepeatedCompositeFieldContainer[Taint]
    cordoned: bool
    draining: bool
    state: NodeState
    state_reason: str
    state_since_ms: int
    device: DeviceInfo
    public_key_sha256: str
    certificate_serial: str
    certificate_expires_at_ms: int
    enrolled_at_ms: int
    revision: int
    token_id: str
    reliability: NodeReliability
    presence: NodePresence
    clock_skew_ms: int
    network: NodeNetwork
    headroom: NodeHeadroom
    def __init__(self, id: _Optional[str] = ..., region: _Optional[str] = ..., zone: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., taints: _Optional[_Iterable[_Union[Taint, _Mapping]]] = ..., cordoned: _Optional[bool] = ..., draining: _Optional[bool] = ..., state: _Optional[_Union[NodeState, str]] = ..., state_reason: _Optional[str] = ..., state_since_ms: _Optional[int] = ..., device: _Optional[_Union[DeviceInfo, _Mapping]] = ..., public_key_sha256: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., certificate_expires_at_ms: _Optional[int] = ..., enrolled_at_ms: _Optional[int] = ..., revision: _Optional[int] = ..., token_id: _Optional[str] = ..., reliability: _Optional[_Union[NodeReliability, _Mapping]] = ..., presence: _Optional[_Union[NodePresence, _Mapping]] = ..., clock_skew_ms: _Optional[int] = ..., network: _Optional[_Union[NodeNetwork, _Mapping]] = ..., headroom: _Optional[_Union[NodeHeadroom, _Mapping]] = ...) -> None: ...

class ScoreTerm(_message.Message):
    __slots__ = ("name", "value", "weight")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: float
    weight: float
    def __init__(self, name: _Optional[str] = ..., value: _Optional[float] = ..., weight: _Optional[float] = ...) -> None: ...

class CandidateScore(_message.Message):
    __slots__ = ("node_id", "total", "terms")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    total: float
    terms: _containers.RepeatedCompositeFieldContainer[ScoreTerm]
    def __init__(self, node_id: _Optional[str] = ..., total: _Optional[float] = ..., terms: _Optional[_Iterable[_Union[ScoreTerm, _Mapping]]] = ...) -> None: ...

class FilterRejection(_message.Message):
    __slots__ = ("filter", "reason", "node_ids", "node_count")
    FILTER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    NODE_COUNT_FIELD_NUMBER: _ClassVar[int]
    filter: str
    reason: str
    node_ids: _containers.RepeatedScalarFieldContainer[str]
    node_count: int
    def __init__(self, filter: _Optional[str] = ..., reason: _Optional[str] = ..., node_ids: _Optional[_Iterable[str]] = ..., node_count: _Optional[int] = ...) -> None: ...

class PlacementDecision(_message.Message):
    __slots__ = ("node_id", "candidates", "rejections", "nodes_considered", "decided_at_ms", "summary", "gpus")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    REJECTIONS_FIELD_NUMBER: _ClassVar[int]
    NODES_CONSIDERED_FIELD_NUMBER: _ClassVar[int]
    DECIDED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    GPUS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    candidates: _containers.RepeatedCompositeFieldContainer[CandidateScore]
    rejections: _containers.RepeatedCompositeFieldContainer[FilterRejection]
    nodes_considered: int
    decided_at_ms: int
    summary: str
    gpus: _containers.RepeatedCompositeFieldContainer[GpuAllocation]
    def __init__(self, node_id: _Optional[str] = ..., candidates: _Optional[_Iterable[_Union[CandidateScore, _Mapping]]] = ..., rejections: _Optional[_Iterable[_Union[FilterRejection, _Mapping]]] = ..., nodes_considered: _Optional[int] = ..., decided_at_ms: _Optional[int] = ..., summary: _Optional[str] = ..., gpus: _Optional[_Iterable[_Union[GpuAllocation, _Mapping]]] = ...) -> None: ...

class ContainerStatus(_message.Message):
    __slots__ = ("name", "state", "reason", "exit_code", "restart_count", "started_at_ms", "finished_at_ms", "ready", "image_digest", "last_reason", "last_exit_code", "message", "retry_at_ms", "requested_volumes", "tag_digest", "image_port", "wrote_files", "has_image_volumes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    RESTART_COUNT_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    LAST_REASON_FIELD_NUMBER: _ClassVar[int]
    LAST_EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RETRY_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    TAG_DIGEST_FIELD_NUMBER: _ClassVar[int]
    IMAGE_PORT_FIELD_NUMBER: _ClassVar[int]
    WROTE_FILES_FIELD_NUMBER: _ClassVar[int]
    HAS_IMAGE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    reason: str
    exit_code: int
    restart_count: int
    started_at_ms: int
    finished_at_ms: int
    ready: bool
    image_digest: str
    last_reason: str
    last_exit_code: int
    message: str
    retry_at_ms: int
    requested_volumes: _containers.RepeatedScalarFieldContainer[str]
    tag_digest: str
    image_port: int
    wrote_files: bool
    has_image_volumes: bool
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., reason: _Optional[str] = ..., exit_code: _Optional[int] = ..., restart_count: _Optional[int] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., ready: _Optional[bool] = ..., image_digest: _Optional[str] = ..., last_reason: _Optional[str] = ..., last_exit_code: _Optional[int] = ..., message: _Optional[str] = ..., retry_at_ms: _Optional[int] = ..., requested_volumes: _Optional[_Iterable[str]] = ..., tag_digest: _Optional[str] = ..., image_port: _Optional[int] = ..., wrote_files: _Optional[bool] = ..., has_image_volumes: _Optional[bool] = ...) -> None: ...

class PortBinding(_message.Message):
    __slots__ = ("name", "container_port", "host_port", "protocol")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_PORT_FIELD_NUMBER: _ClassVar[int]
    HOST_PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    name: str
    container_port: int
    host_port: int
    protocol: _spec_pb2.Protocol
    def __init__(self, name: _Optional[str] = ..., container_port: _Optional[int] = ..., host_port: _Optional[int] = ..., protocol: _Optional[_Union[_spec_pb2.Protocol, str]] = ...) -> None: ...

class ReplicaStatus(_message.Message):
    __slots__ = ("phase", "reason", "message", "address", "containers", "ports", "runtime", "since_ms", "restart_count")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    RESTART_COUNT_FIELD_NUMBER: _ClassVar[int]
    phase: ReplicaPhase
    reason: str
    message: str
    address: str
    containers: _containers.RepeatedCompositeFieldContainer[ContainerStatus]
    ports: _containers.RepeatedCompositeFieldContainer[PortBinding]
    runtime: str
    since_ms: int
    restart_count: int
    def __init__(self, phase: _Optional[_Union[ReplicaPhase, str]] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., address: _Optional[str] = ..., containers: _Optional[_Iterable[_Union[ContainerStatus, _Mapping]]] = ..., ports: _Optional[_Iterable[_Union[PortBinding, _Mapping]]] = ..., runtime: _Optional[str] = ..., since_ms: _Optional[int] = ..., restart_count: _Optional[int] = ...) -> None: ...

class VolumeAttachment(_message.Message):
    __slots__ = ("name", "volume", "uid", "epoch")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    name: str
    volume: str
    uid: str
    epoch: int
    def __init__(self, name: _Optional[str] = ..., volume: _Optional[str] = ..., uid: _Optional[str] = ..., epoch: _Optional[int] = ...) -> None: ...

class VolumeDirectory(_message.Message):
    __slots__ = ("path", "read_only")
    PATH_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    path: str
    read_only: bool
    def __init__(self, path: _Optional[str] = ..., read_only: _Optional[bool] = ...) -> None: ...

class VolumeShare(_message.Message):
    __slots__ = ("type", "server", "path", "options", "secret", "read_only")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SERVER_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    type: str
    server: str
    path: str
    options: _containers.RepeatedScalarFieldContainer[str]
    secret: str
    read_only: bool
    def __init__(self, type: _Optional[str] = ..., server: _Optional[str] = ..., path: _Optional[str] = ..., options: _Optional[_Iterable[str]] = ..., secret: _Optional[str] = ..., read_only: _Optional[bool] = ...) -> None: ...

class VolumeObservation(_message.Message):
    __slots__ = ("uid", "namespace", "name", "presence", "size_bytes", "used_bytes", "epoch", "message", "thin", "broken", "fingerprint", "unapplied_files", "left_files")
    UID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PRESENCE_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    THIN_FIELD_NUMBER: _ClassVar[int]
    BROKEN_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    UNAPPLIED_FILES_FIELD_NUMBER: _ClassVar[int]
    LEFT_FILES_FIELD_NUMBER: _ClassVar[int]
    uid: str
    namespace: str
    name: str
    presence: VolumePresence
    size_bytes: int
    used_bytes: int
    epoch: int
    message: str
    thin: bool
    broken: bool
    fingerprint: int
    unapplied_files: _containers.RepeatedScalarFieldContainer[str]
    left_files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, uid: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., presence: _Optional[_Union[VolumePresence, str]] = ..., size_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., epoch: _Optional[int] = ..., message: _Optional[str] = ..., thin: _Optional[bool] = ..., broken: _Optional[bool] = ..., fingerprint: _Optional[int] = ..., unapplied_files: _Optional[_Iterable[str]] = ..., left_files: _Optional[_Iterable[str]] = ...) -> None: ...

class Replica(_message.Message):
    __slots__ = ("id", "workload", "namespace", "generation", "node_id", "stopping", "stop_reason", "status", "placement", "fragment", "created_at_ms", "assigned_at_ms", "revision", "phase_since_ms", "attempt", "run", "replaces", "ordinal", "volumes", "finished", "files_id", "paused")
    ID_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    STOP_REASON_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    FRAGMENT_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PHASE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    FILES_ID_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    id: str
    workload: str
    namespace: str
    generation: int
    node_id: str
    stopping: bool
    stop_reason: str
    status: ReplicaStatus
    placement: PlacementDecision
    fragment: _spec_pb2.ResourceAmounts
    created_at_ms: int
    assigned_at_ms: int
    revision: int
    phase_since_ms: int
    attempt: int
    run: int
    replaces: str
    ordinal: int
    volumes: _containers.RepeatedCompositeFieldContainer[VolumeAttachment]
    finished: bool
    files_id: str
    paused: bool
    def __init__(self, id: _Optional[str] = ..., workload: _Optional[str] = ..., namespace: _Optional[str] = ..., generation: _Optional[int] = ..., node_id: _Optional[str] = ..., stopping: _Optional[bool] = ..., stop_reason: _Optional[str] = ..., status: _Optional[_Union[ReplicaStatus, _Mapping]] = ..., placement: _Optional[_Union[PlacementDecision, _Mapping]] = ..., fragment: _Optional[_Union[_spec_pb2.ResourceAmounts, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., assigned_at_ms: _Optional[int] = ..., revision: _Optional[int] = ..., phase_since_ms: _Optional[int] = ..., attempt: _Optional[int] = ..., run: _Optional[int] = ..., replaces: _Optional[str] = ..., ordinal: _Optional[int] = ..., volumes: _Optional[_Iterable[_Union[VolumeAttachment, _Mapping]]] = ..., finished: _Optional[bool] = ..., files_id: _Optional[str] = ..., paused: _Optional[bool] = ...) -> None: ...

class WorkloadRevision(_message.Message):
    __slots__ = ("generation", "spec", "created_at_ms", "change_cause", "completed_at_ms", "image_digests", "failure", "warning", "missing_platforms", "platforms_checked")
    class ImageDigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class MissingPlatformsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_CAUSE_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    MISSING_PLATFORMS_FIELD_NUMBER: _ClassVar[int]
    PLATFORMS_CHECKED_FIELD_NUMBER: _ClassVar[int]
    generation: int
    spec: _spec_pb2.WorkloadSpec
    created_at_ms: int
    change_cause: str
    completed_at_ms: int
    image_digests: _containers.ScalarMap[str, str]
    failure: str
    warning: str
    missing_platforms: _containers.ScalarMap[str, str]
    platforms_checked: bool
    def __init__(self, generation: _Optional[int] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., created_at_ms: _Optional[int] = ..., change_cause: _Optional[str] = ..., completed_at_ms: _Optional[int] = ..., image_digests: _Optional[_Mapping[str, str]] = ..., failure: _Optional[str] = ..., warning: _Optional[str] = ..., missing_platforms: _Optional[_Mapping[str, str]] = ..., platforms_checked: _Optional[bool] = ...) -> None: ...

class Preparation(_message.Message):
    __slots__ = ("id", "step", "since_ms", "previous", "serves", "restarts_dependents", "reason", "message", "volumes")
    ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    RESTARTS_DEPENDENTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    id: int
    step: str
    since_ms: int
    previous: int
    serves: bool
    restarts_dependents: bool
    reason: str
    message: str
    volumes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[int] = ..., step: _Optional[str] = ..., since_ms: _Optional[int] = ..., previous: _Optional[int] = ..., serves: _Optional[bool] = ..., restarts_dependents: _Optional[bool] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., volumes: _Optional[_Iterable[str]] = ...) -> None: ...

class RolloutProgress(_message.Message):
    __slots__ = ("generation", "stable_generation", "phase", "started_at_ms", "progressed_at_ms", "step", "step_since_ms", "paused", "promoted", "message", "available", "moves_failed", "move_failed_at_ms", "reason")
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    STABLE_GENERATION_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PROGRESSED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    STEP_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    PROMOTED_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MOVES_FAILED_FIELD_NUMBER: _ClassVar[int]
    MOVE_FAILED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    generation: int
    stable_generation: int
    phase: RolloutPhase
    started_at_ms: int
    progressed_at_ms: int
    step: int
    step_since_ms: int
    paused: bool
    promoted: bool
    message: str
    available: int
    moves_failed: int
    move_failed_at_ms: int
    reason: str
    def __init__(self, generation: _Optional[int] = ..., stable_generation: _Optional[int] = ..., phase: _Optional[_Union[RolloutPhase, str]] = ..., started_at_ms: _Optional[int] = ..., progressed_at_ms: _Optional[int] = ..., step: _Optional[int] = ..., step_since_ms: _Optional[int] = ..., paused: _Optional[bool] = ..., promoted: _Optional[bool] = ..., message: _Optional[str] = ..., available: _Optional[int] = ..., moves_failed: _Optional[int] = ..., move_failed_at_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class JobRun(_message.Message):
    __slots__ = ("number", "generation", "scheduled_at_ms", "started_at_ms", "finished_at_ms", "phase", "succeeded", "failed", "reason", "manual", "failed_on", "suspended_at_ms", "suspended_ms", "completed_indexes", "failed_indexes", "index_failures")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MANUAL_FIELD_NUMBER: _ClassVar[int]
    FAILED_ON_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_MS_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_INDEXES_FIELD_NUMBER: _ClassVar[int]
    FAILED_INDEXES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    number: int
    generation: int
    scheduled_at_ms: int
    started_at_ms: int
    finished_at_ms: int
    phase: RunPhase
    succeeded: int
    failed: int
    reason: str
    manual: bool
    failed_on: _containers.RepeatedScalarFieldContainer[str]
    suspended_at_ms: int
    suspended_ms: int
    completed_indexes: str
    failed_indexes: str
    index_failures: _containers.RepeatedCompositeFieldContainer[IndexFailures]
    def __init__(self, number: _Optional[int] = ..., generation: _Optional[int] = ..., scheduled_at_ms: _Optional[int] = ..., started_at_ms: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., phase: _Optional[_Union[RunPhase, str]] = ..., succeeded: _Optional[int] = ..., failed: _Optional[int] = ..., reason: _Optional[str] = ..., manual: _Optional[bool] = ..., failed_on: _Optional[_Iterable[str]] = ..., suspended_at_ms: _Optional[int] = ..., suspended_ms: _Optional[int] = ..., completed_indexes: _Optional[str] = ..., failed_indexes: _Optional[str] = ..., index_failures: _Optional[_Iterable[_Union[IndexFailures, _Mapping]]] = ...) -> None: ...

class IndexFailures(_message.Message):
    __slots__ = ("index", "failures")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    index: int
    failures: int
    def __init__(self, index: _Optional[int] = ..., failures: _Optional[int] = ...) -> None: ...

class Workload(_message.Message):
    __slots__ = ("metadata", "spec", "generation", "revision", "created_at_ms", "updated_at_ms", "deleting", "status", "rollout", "runs", "next_run_at_ms", "stopped_by", "image_digests", "preparation", "warning", "stopped_containers")
    class ImageDigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    DELETING_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    NEXT_RUN_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STOPPED_BY_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    PREPARATION_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    STOPPED_CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _spec_pb2.WorkloadSpec
    generation: int
    revision: int
    created_at_ms: int
    updated_at_ms: int
    deleting: bool
    status: WorkloadStatus
    rollout: RolloutProgress
    runs: _containers.RepeatedCompositeFieldContainer[JobRun]
    next_run_at_ms: int
    stopped_by: _containers.RepeatedScalarFieldContainer[str]
    image_digests: _containers.ScalarMap[str, str]
    preparation: Preparation
    warning: str
    stopped_containers: _containers.RepeatedCompositeFieldContainer[StoppedContainer]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., generation: _Optional[int] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., deleting: _Optional[bool] = ..., status: _Optional[_Union[WorkloadStatus, _Mapping]] = ..., rollout: _Optional[_Union[RolloutProgress, _Mapping]] = ..., runs: _Optional[_Iterable[_Union[JobRun, _Mapping]]] = ..., next_run_at_ms: _Optional[int] = ..., stopped_by: _Optional[_Iterable[str]] = ..., image_digests: _Optional[_Mapping[str, str]] = ..., preparation: _Optional[_Union[Preparation, _Mapping]] = ..., warning: _Optional[str] = ..., stopped_containers: _Optional[_Iterable[_Union[StoppedContainer, _Mapping]]] = ...) -> None: ...

class StoppedContainer(_message.Message):
    __slots__ = ("name", "grace_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    grace_ms: int
    def __init__(self, name: _Optional[str] = ..., grace_ms: _Optional[int] = ...) -> None: ...

class WorkloadStatus(_message.Message):
    __slots__ = ("phase", "desired", "ready", "running", "pending", "updated", "message", "completed", "failed", "exit_code", "reason")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    UPDATED_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    phase: WorkloadPhase
    desired: int
    ready: int
    running: int
    pending: int
    updated: int
    message: str
    completed: int
    failed: int
    exit_code: int
    reason: str
    def __init__(self, phase: _Optional[_Union[WorkloadPhase, str]] = ..., desired: _Optional[int] = ..., ready: _Optional[int] = ..., running: _Optional[int] = ..., pending: _Optional[int] = ..., updated: _Optional[int] = ..., message: _Optional[str] = ..., completed: _Optional[int] = ..., failed: _Optional[int] = ..., exit_code: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class JoinToken(_message.Message):
    __slots__ = ("id", "node_pattern", "region", "zone", "labels", "max_uses", "uses", "created_at_ms", "expires_at_ms", "revoked", "created_by", "used_by", "revision", "coordinator_id", "made_with")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    NODE_PATTERN_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MAX_USES_FIELD_NUMBER: _ClassVar[int]
    USES_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    CREATED_BY_FIELD_NUMBER: _ClassVar[int]
    USED_BY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    id: str
    node_pattern: str
    region: str
    zone: str
    labels: _containers.ScalarMap[str, str]
    max_uses: int
    uses: int
    created_at_ms: int
    expires_at_ms: int
    revoked: bool
    created_by: str
    used_by: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    coordinator_id: str
    made_with: _containers.RepeatedCompositeFieldContainer[CredentialUse]
    def __init__(self, id: _Optional[str] = ..., node_pattern: _Optional[str] = ..., region: _Optional[str] = ..., zone: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., max_uses: _Optional[int] = ..., uses: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., revoked: _Optional[bool] = ..., created_by: _Optional[str] = ..., used_by: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ..., coordinator_id: _Optional[str] = ..., made_with: _Optional[_Iterable[_Union[CredentialUse, _Mapping]]] = ...) -> None: ...

class Coordinator(_message.Message):
    __slots__ = ("id", "version", "schema", "api_addresses", "enroll_addresses", "member_address", "public_key_sha256", "certificate_serial", "joined_at_ms", "removed", "revision")
    ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ENROLL_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    JOINED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    id: str
    version: str
    schema: int
    api_addresses: _containers.RepeatedScalarFieldContainer[str]
    enroll_addresses: _containers.RepeatedScalarFieldContainer[str]
    member_address: str
    public_key_sha256: str
    certificate_serial: str
    joined_at_ms: int
    removed: bool
    revision: int
    def __init__(self, id: _Optional[str] = ..., version: _Optional[str] = ..., schema: _Optional[int] = ..., api_addresses: _Optional[_Iterable[str]] = ..., enroll_addresses: _Optional[_Iterable[str]] = ..., member_address: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., joined_at_ms: _Optional[int] = ..., removed: _Optional[bool] = ..., revision: _Optional[int] = ...) -> None: ...

class RoleBinding(_message.Message):
    __slots__ = ("role", "namespace")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    role: Role
    namespace: str
    def __init__(self, role: _Optional[_Union[Role, str]] = ..., namespace: _Optional[str] = ...) -> None: ...

class User(_message.Message):
    __slots__ = ("name", "bindings", "created_at_ms", "revoked", "revision", "invited_by", "revoked_credentials", "unrecorded_since_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    INVITED_BY_FIELD_NUMBER: _ClassVar[int]
    REVOKED_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    UNRECORDED_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    bindings: _containers.RepeatedCompositeFieldContainer[RoleBinding]
    created_at_ms: int
    revoked: bool
    revision: int
    invited_by: str
    revoked_credentials: _containers.RepeatedScalarFieldContainer[str]
    unrecorded_since_ms: int
    def __init__(self, name: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[RoleBinding, _Mapping]]] = ..., created_at_ms: _Optional[int] = ..., revoked: _Optional[bool] = ..., revision: _Optional[int] = ..., invited_by: _Optional[str] = ..., revoked_credentials: _Optional[_Iterable[str]] = ..., unrecorded_since_ms: _Optional[int] = ...) -> None: ...

class CredentialUse(_message.Message):
    __slots__ = ("id", "actor", "at_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    actor: str
    at_ms: int
    def __init__(self, id: _Optional[str] = ..., actor: _Optional[str] = ..., at_ms: _Optional[int] = ...) -> None: ...

class Event(_message.Message):
    __slots__ = ("index", "sequence", "type", "severity", "time_ms", "request_id", "actor", "resource", "namespace", "description", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    index: int
    sequence: int
    type: str
    severity: Severity
    time_ms: int
    request_id: str
    actor: str
    resource: str
    namespace: str
    description: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, index: _Optional[int] = ..., sequence: _Optional[int] = ..., type: _Optional[str] = ..., severity: _Optional[_Union[Severity, str]] = ..., time_ms: _Optional[int] = ..., request_id: _Optional[str] = ..., actor: _Optional[str] = ..., resource: _Optional[str] = ..., namespace: _Optional[str] = ..., description: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class SignatureDemand(_message.Message):
    __slots__ = ("reference", "keys", "policy")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    reference: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    policy: str
    def __init__(self, reference: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., policy: _Optional[str] = ...) -> None: ...
