# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkloadType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKLOAD_TYPE_UNSPECIFIED: _ClassVar[WorkloadType]
    WORKLOAD_TYPE_SERVICE: _ClassVar[WorkloadType]
    WORKLOAD_TYPE_SYSTEM: _ClassVar[WorkloadType]
    WORKLOAD_TYPE_JOB: _ClassVar[WorkloadType]
    WORKLOAD_TYPE_CRON: _ClassVar[WorkloadType]

class Protocol(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PROTOCOL_UNSPECIFIED: _ClassVar[Protocol]
    PROTOCOL_TCP: _ClassVar[Protocol]
    PROTOCOL_UDP: _ClassVar[Protocol]

class RestartPolicyKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESTART_POLICY_KIND_UNSPECIFIED: _ClassVar[RestartPolicyKind]
    RESTART_POLICY_KIND_ALWAYS: _ClassVar[RestartPolicyKind]
    RESTART_POLICY_KIND_ON_FAILURE: _ClassVar[RestartPolicyKind]
    RESTART_POLICY_KIND_NEVER: _ClassVar[RestartPolicyKind]

class TaintEffect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TAINT_EFFECT_UNSPECIFIED: _ClassVar[TaintEffect]
    TAINT_EFFECT_NO_SCHEDULE: _ClassVar[TaintEffect]
    TAINT_EFFECT_PREFER_NO_SCHEDULE: _ClassVar[TaintEffect]
    TAINT_EFFECT_NO_EXECUTE: _ClassVar[TaintEffect]

class RolloutStrategy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLLOUT_STRATEGY_UNSPECIFIED: _ClassVar[RolloutStrategy]
    ROLLOUT_STRATEGY_ROLLING_UPDATE: _ClassVar[RolloutStrategy]
    ROLLOUT_STRATEGY_RECREATE: _ClassVar[RolloutStrategy]
    ROLLOUT_STRATEGY_CANARY: _ClassVar[RolloutStrategy]
    ROLLOUT_STRATEGY_BLUE_GREEN: _ClassVar[RolloutStrategy]

class ReconnectRule(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECONNECT_RULE_UNSPECIFIED: _ClassVar[ReconnectRule]
    RECONNECT_RULE_KEEP_OLDEST: _ClassVar[ReconnectRule]
    RECONNECT_RULE_KEEP_NEWEST: _ClassVar[ReconnectRule]

class ConcurrencyPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONCURRENCY_POLICY_UNSPECIFIED: _ClassVar[ConcurrencyPolicy]
    CONCURRENCY_POLICY_ALLOW: _ClassVar[ConcurrencyPolicy]
    CONCURRENCY_POLICY_FORBID: _ClassVar[ConcurrencyPolicy]
    CONCURRENCY_POLICY_REPLACE: _ClassVar[ConcurrencyPolicy]

class MissedRuns(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MISSED_RUNS_UNSPECIFIED: _ClassVar[MissedRuns]
    MISSED_RUNS_SKIP: _ClassVar[MissedRuns]
    MISSED_RUNS_RUN_ONCE: _ClassVar[MissedRuns]
    MISSED_RUNS_RUN_ALL: _ClassVar[MissedRuns]

class DependencyCondition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DEPENDENCY_CONDITION_UNSPECIFIED: _ClassVar[DependencyCondition]
    DEPENDENCY_CONDITION_STARTED: _ClassVar[DependencyCondition]
    DEPENDENCY_CONDITION_READY: _ClassVar[DependencyCondition]
    DEPENDENCY_CONDITION_COMPLETED: _ClassVar[DependencyCondition]

class Substitution(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SUBSTITUTION_UNSPECIFIED: _ClassVar[Substitution]
    SUBSTITUTION_KUBERNETES: _ClassVar[Substitution]
    SUBSTITUTION_NONE: _ClassVar[Substitution]

class ImagePullPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    IMAGE_PULL_POLICY_UNSPECIFIED: _ClassVar[ImagePullPolicy]
    IMAGE_PULL_POLICY_ALWAYS: _ClassVar[ImagePullPolicy]
    IMAGE_PULL_POLICY_IF_NOT_PRESENT: _ClassVar[ImagePullPolicy]
    IMAGE_PULL_POLICY_NEVER: _ClassVar[ImagePullPolicy]
WORKLOAD_TYPE_UNSPECIFIED: WorkloadType
WORKLOAD_TYPE_SERVICE: WorkloadType
WORKLOAD_TYPE_SYSTEM: WorkloadType
WORKLOAD_TYPE_JOB: WorkloadType
WORKLOAD_TYPE_CRON: WorkloadType
PROTOCOL_UNSPECIFIED: Protocol
PROTOCOL_TCP: Protocol
PROTOCOL_UDP: Protocol
RESTART_POLICY_KIND_UNSPECIFIED: RestartPolicyKind
RESTART_POLICY_KIND_ALWAYS: RestartPolicyKind
RESTART_POLICY_KIND_ON_FAILURE: RestartPolicyKind
RESTART_POLICY_KIND_NEVER: RestartPolicyKind
TAINT_EFFECT_UNSPECIFIED: TaintEffect
TAINT_EFFECT_NO_SCHEDULE: TaintEffect
TAINT_EFFECT_PREFER_NO_SCHEDULE: TaintEffect
TAINT_EFFECT_NO_EXECUTE: TaintEffect
ROLLOUT_STRATEGY_UNSPECIFIED: RolloutStrategy
ROLLOUT_STRATEGY_ROLLING_UPDATE: RolloutStrategy
ROLLOUT_STRATEGY_RECREATE: RolloutStrategy
ROLLOUT_STRATEGY_CANARY: RolloutStrategy
ROLLOUT_STRATEGY_BLUE_GREEN: RolloutStrategy
RECONNECT_RULE_UNSPECIFIED: ReconnectRule
RECONNECT_RULE_KEEP_OLDEST: ReconnectRule
RECONNECT_RULE_KEEP_NEWEST: ReconnectRule
CONCURRENCY_POLICY_UNSPECIFIED: ConcurrencyPolicy
CONCURRENCY_POLICY_ALLOW: ConcurrencyPolicy
CONCURRENCY_POLICY_FORBID: ConcurrencyPolicy
CONCURRENCY_POLICY_REPLACE: ConcurrencyPolicy
MISSED_RUNS_UNSPECIFIED: MissedRuns
MISSED_RUNS_SKIP: MissedRuns
MISSED_RUNS_RUN_ONCE: MissedRuns
MISSED_RUNS_RUN_ALL: MissedRuns
DEPENDENCY_CONDITION_UNSPECIFIED: DependencyCondition
DEPENDENCY_CONDITION_STARTED: DependencyCondition
DEPENDENCY_CONDITION_READY: DependencyCondition
DEPENDENCY_CONDITION_COMPLETED: DependencyCondition
SUBSTITUTION_UNSPECIFIED: Substitution
SUBSTITUTION_KUBERNETES: Substitution
SUBSTITUTION_NONE: Substitution
IMAGE_PULL_POLICY_UNSPECIFIED: ImagePullPolicy
IMAGE_PULL_POLICY_ALWAYS: ImagePullPolicy
IMAGE_PULL_POLICY_IF_NOT_PRESENT: ImagePullPolicy
IMAGE_PULL_POLICY_NEVER: ImagePullPolicy

class ResourceAmounts(_message.Message):
    __slots__ = ("cpu_millis", "memory_bytes", "storage_bytes", "egress_bps", "pids")
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    STORAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    EGRESS_BPS_FIELD_NUMBER: _ClassVar[int]
    PIDS_FIELD_NUMBER: _ClassVar[int]
    cpu_millis: int
    memory_bytes: int
    storage_bytes: int
    egress_bps: int
    pids: int
    def __init__(self, cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., storage_bytes: _Optional[int] = ..., egress_bps: _Optional[int] = ..., pids: _Optional[int] = ...) -> None: ...

class Resources(_message.Message):
    __slots__ = ("requests", "limits", "unlimited")
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    UNLIMITED_FIELD_NUMBER: _ClassVar[int]
    requests: ResourceAmounts
    limits: ResourceAmounts
    unlimited: bool
    def __init__(self, requests: _Optional[_Union[ResourceAmounts, _Mapping]] = ..., limits: _Optional[_Union[ResourceAmounts, _Mapping]] = ..., unlimited: _Optional[bool] = ...) -> None: ...

class EnvVar(_message.Message):
    __slots__ = ("name", "value", "value_from")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FROM_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    value_from: ValueSource
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., value_from: _Optional[_Union[ValueSource, _Mapping]] = ...) -> None: ...

class ConfigMapKeyReference(_message.Message):
    __slots__ = ("name", "key", "optional")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    key: str
    optional: bool
    def __init__(self, name: _Optional[str] = ..., key: _Optional[str] = ..., optional: _Optional[bool] = ...) -> None: ...

class FieldReference(_message.Message):
    __slots__ = ("field_path",)
    FIELD_PATH_FIELD_NUMBER: _ClassVar[int]
    field_path: str
    def __init__(self, field_path: _Optional[str] = ...) -> None: ...

class ResourceFieldReference(_message.Message):
    __slots__ = ("container_name", "resource", "divisor")
    CONTAINER_NAME_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    DIVISOR_FIELD_NUMBER: _ClassVar[int]
    container_name: str
    resource: str
    divisor: str
    def __init__(self, container_name: _Optional[str] = ..., resource: _Optional[str] = ..., divisor: _Optional[str] = ...) -> None: ...

class ValueSource(_message.Message):
    __slots__ = ("secret_key_ref", "config_map_key_ref", "field_ref", "resource_field_ref")
    SECRET_KEY_REF_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAP_KEY_REF_FIELD_NUMBER: _ClassVar[int]
    FIELD_REF_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_REF_FIELD_NUMBER: _ClassVar[int]
    secret_key_ref: SecretKeyReference
    config_map_key_ref: ConfigMapKeyReference
    field_ref: FieldReference
    resource_field_ref: ResourceFieldReference
    def __init__(self, secret_key_ref: _Optional[_Union[SecretKeyReference, _Mapping]] = ..., config_map_key_ref: _Optional[_Union[ConfigMapKeyReference, _Mapping]] = ..., field_ref: _Optional[_Union[FieldReference, _Mapping]] = ..., resource_field_ref: _Optional[_Union[ResourceFieldReference, _Mapping]] = ...) -> None: ...

class SecretKeyReference(_message.Message):
    __slots__ = ("name", "key", "optional")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    key: str
    optional: bool
    def __init__(self, name: _Optional[str] = ..., key: _Optional[str] = ..., optional: _Optional[bool] = ...) -> None: ...

class EnvReference(_message.Message):
    __slots__ = ("name", "optional")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    optional: bool
    def __init__(self, name: _Optional[str] = ..., optional: _Optional[bool] = ...) -> None: ...

class EnvSource(_message.Message):
    __slots__ = ("prefix", "config_map_ref", "secret_ref")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAP_REF_FIELD_NUMBER: _ClassVar[int]
    SECRET_REF_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    config_map_ref: EnvReference
    secret_ref: EnvReference
    def __init__(self, prefix: _Optional[str] = ..., config_map_ref: _Optional[_Union[EnvReference, _Mapping]] = ..., secret_ref: _Optional[_Union[EnvReference, _Mapping]] = ...) -> None: ...

class ContainerPort(_message.Message):
    __slots__ = ("name", "container_port", "protocol", "host_port")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    HOST_PORT_FIELD_NUMBER: _ClassVar[int]
    name: str
    container_port: int
    protocol: Protocol
    host_port: int
    def __init__(self, name: _Optional[str] = ..., container_port: _Optional[int] = ..., protocol: _Optional[_Union[Protocol, str]] = ..., host_port: _Optional[int] = ...) -> None: ...

class HttpProbe(_message.Message):
    __slots__ = ("path", "port", "scheme", "headers")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PATH_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    SCHEME_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    path: str
    port: str
    scheme: str
    headers: _containers.ScalarMap[str, str]
    def __init__(self, path: _Optional[str] = ..., port: _Optional[str] = ..., scheme: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ...) -> None: ...

class TcpProbe(_message.Message):
    __slots__ = ("port",)
    PORT_FIELD_NUMBER: _ClassVar[int]
    port: str
    def __init__(self, port: _Optional[str] = ...) -> None: ...

class ExecProbe(_message.Message):
    __slots__ = ("command",)
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, command: _Optional[_Iterable[str]] = ...) -> None: ...

class GrpcProbe(_message.Message):
    __slots__ = ("port", "service")
    PORT_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    port: str
    service: str
    def __init__(self, port: _Optional[str] = ..., service: _Optional[str] = ...) -> None: ...

class Probe(_message.Message):
    __slots__ = ("http", "tcp", "exec", "grpc", "initial_delay_ms", "period_ms", "timeout_ms", "success_threshold", "failure_threshold")
    HTTP_FIELD_NUMBER: _ClassVar[int]
    TCP_FIELD_NUMBER: _ClassVar[int]
    EXEC_FIELD_NUMBER: _ClassVar[int]
    GRPC_FIELD_NUMBER: _ClassVar[int]
    INITIAL_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    SUCCESS_THRESHOLD_FIELD_NUMBER: _ClassVar[int]
    FAILURE_THRESHOLD_FIELD_NUMBER: _ClassVar[int]
    http: HttpProbe
    tcp: TcpProbe
    exec: ExecProbe
    grpc: GrpcProbe
    initial_delay_ms: int
    period_ms: int
    timeout_ms: int
    success_threshold: int
    failure_threshold: int
    def __init__(self, http: _Optional[_Union[HttpProbe, _Mapping]] = ..., tcp: _Optional[_Union[TcpProbe, _Mapping]] = ..., exec: _Optional[_Union[ExecProbe, _Mapping]] = ..., grpc: _Optional[_Union[GrpcProbe, _Mapping]] = ..., initial_delay_ms: _Optional[int] = ..., period_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., success_threshold: _Optional[int] = ..., failure_threshold: _Optional[int] = ...) -> None: ...

class HealthCheck(_message.Message):
    __slots__ = ("command", "interval_ms", "timeout_ms", "start_period_ms", "start_interval_ms", "retries")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    START_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    START_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    interval_ms: int
    timeout_ms: int
    start_period_ms: int
    start_interval_ms: int
    retries: int
    def __init__(self, command: _Optional[_Iterable[str]] = ..., interval_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., start_period_ms: _Optional[int] = ..., start_interval_ms: _Optional[int] = ..., retries: _Optional[int] = ...) -> None: ...

class Hook(_message.Message):
    __slots__ = ("exec", "http", "sleep_ms")
    EXEC_FIELD_NUMBER: _ClassVar[int]
    HTTP_FIELD_NUMBER: _ClassVar[int]
    SLEEP_MS_FIELD_NUMBER: _ClassVar[int]
    exec: ExecProbe
    http: HttpProbe
    sleep_ms: int
    def __init__(self, exec: _Optional[_Union[ExecProbe, _Mapping]] = ..., http: _Optional[_Union[HttpProbe, _Mapping]] = ..., sleep_ms: _Optional[int] = ...) -> None: ...

class Capabilities(_message.Message):
    __slots__ = ("drop", "add")
    DROP_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    drop: _containers.RepeatedScalarFieldContainer[str]
    add: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, drop: _Optional[_Iterable[str]] = ..., add: _Optional[_Iterable[str]] = ...) -> None: ...

class SecurityProfile(_message.Message):
    __slots__ = ("type", "path")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    type: str
    path: str
    def __init__(self, type: _Optional[str] = ..., path: _Optional[str] = ...) -> None: ...

class SELinuxOptions(_message.Message):
    __slots__ = ("user", "role", "type", "level")
    USER_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    user: str
    role: str
    type: str
    level: str
    def __init__(self, user: _Optional[str] = ..., role: _Optional[str] = ..., type: _Optional[str] = ..., level: _Optional[str] = ...) -> None: ...

class Sysctl(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class SecurityContext(_message.Message):
    __slots__ = ("run_as_non_root", "run_as_user", "run_as_group", "read_only_root_filesystem", "capabilities", "privileged", "host_network", "seccomp_profile", "app_armor_profile", "runtime_class_name", "host_pid", "host_ipc", "se_linux_options", "sysctls", "host_users", "user", "group", "supplemental_groups", "fs_group", "allow_unsandboxed")
    RUN_AS_NON_ROOT_FIELD_NUMBER: _ClassVar[int]
    RUN_AS_USER_FIELD_NUMBER: _ClassVar[int]
    RUN_AS_GROUP_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_ROOT_FILESYSTEM_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    HOST_NETWORK_FIELD_NUMBER: _ClassVar[int]
    SECCOMP_PROFILE_FIELD_NUMBER: _ClassVar[int]
    APP_ARMOR_PROFILE_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_CLASS_NAME_FIELD_NUMBER: _ClassVar[int]
    HOST_PID_FIELD_NUMBER: _ClassVar[int]
    HOST_IPC_FIELD_NUMBER: _ClassVar[int]
    SE_LINUX_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    HOST_USERS_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    SUPPLEMENTAL_GROUPS_FIELD_NUMBER: _ClassVar[int]
    FS_GROUP_FIELD_NUMBER: _ClassVar[int]
    ALLOW_UNSANDBOXED_FIELD_NUMBER: _ClassVar[int]
    run_as_non_root: bool
    run_as_user: int
    run_as_group: int
    read_only_root_filesystem: bool
    capabilities: Capabilities
    privileged: bool
    host_network: bool
    seccomp_profile: SecurityProfile
    app_armor_profile: SecurityProfile
    runtime_class_name: str
    host_pid: bool
    host_ipc: bool
    se_linux_options: SELinuxOptions
    sysctls: _containers.RepeatedCompositeFieldContainer[Sysctl]
    host_users: bool
    user: str
    group: str
    supplemental_groups: _containers.RepeatedScalarFieldContainer[str]
    fs_group: int
    allow_unsandboxed: bool
    def __init__(self, run_as_non_root: _Optional[bool] = ..., run_as_user: _Optional[int] = ..., run_as_group: _Optional[int] = ..., read_only_root_filesystem: _Optional[bool] = ..., capabilities: _Optional[_Union[Capabilities, _Mapping]] = ..., privileged: _Optional[bool] = ..., host_network: _Optional[bool] = ..., seccomp_profile: _Optional[_Union[SecurityProfile, _Mapping]] = ..., app_armor_profile: _Optional[_Union[SecurityProfile, _Mapping]] = ..., runtime_class_name: _Optional[str] = ..., host_pid: _Optional[bool] = ..., host_ipc: _Optional[bool] = ..., se_linux_options: _Optional[_Union[SELinuxOptions, _Mapping]] = ..., sysctls: _Optional[_Iterable[_Union[Sysctl, _Mapping]]] = ..., host_users: _Optional[bool] = ..., user: _Optional[str] = ..., group: _Optional[str] = ..., supplemental_groups: _Optional[_Iterable[str]] = ..., fs_group: _Optional[int] = ..., allow_unsandboxed: _Optional[bool] = ...) -> None: ...

class VolumeMount(_message.Message):
    __slots__ = ("name", "mount_path", "read_only", "sub_path", "sub_path_expr")
    NAME_FIELD_NUMBER: _ClassVar[int]
    MOUNT_PATH_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    SUB_PATH_FIELD_NUMBER: _ClassVar[int]
    SUB_PATH_EXPR_FIELD_NUMBER: _ClassVar[int]
    name: str
    mount_path: str
    read_only: bool
    sub_path: str
    sub_path_expr: str
    def __init__(self, name: _Optional[str] = ..., mount_path: _Optional[str] = ..., read_only: _Optional[bool] = ..., sub_path: _Optional[str] = ..., sub_path_expr: _Optional[str] = ...) -> None: ...

class EphemeralVolume(_message.Message):
    __slots__ = ("size_limit_bytes", "from_image", "memory", "mode")
    SIZE_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    FROM_IMAGE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    size_limit_bytes: int
    from_image: bool
    memory: bool
    mode: int
    def __init__(self, size_limit_bytes: _Optional[int] = ..., from_image: _Optional[bool] = ..., memory: _Optional[bool] = ..., mode: _Optional[int] = ...) -> None: ...

class FileItem(_message.Message):
    __slots__ = ("key", "path", "mode")
    KEY_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    key: str
    path: str
    mode: int
    def __init__(self, key: _Optional[str] = ..., path: _Optional[str] = ..., mode: _Optional[int] = ...) -> None: ...

class ConfigVolume(_message.Message):
    __slots__ = ("files", "default_mode")
    class FilesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    FILES_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_MODE_FIELD_NUMBER: _ClassVar[int]
    files: _containers.ScalarMap[str, str]
    default_mode: int
    def __init__(self, files: _Optional[_Mapping[str, str]] = ..., default_mode: _Optional[int] = ...) -> None: ...

class SecretVolume(_message.Message):
    __slots__ = ("name", "items", "default_mode", "optional")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_MODE_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    items: _containers.RepeatedCompositeFieldContainer[FileItem]
    default_mode: int
    optional: bool
    def __init__(self, name: _Optional[str] = ..., items: _Optional[_Iterable[_Union[FileItem, _Mapping]]] = ..., default_mode: _Optional[int] = ..., optional: _Optional[bool] = ...) -> None: ...

class ConfigMapVolume(_message.Message):
    __slots__ = ("name", "items", "default_mode", "optional")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_MODE_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    items: _containers.RepeatedCompositeFieldContainer[FileItem]
    default_mode: int
    optional: bool
    def __init__(self, name: _Optional[str] = ..., items: _Optional[_Iterable[_Union[FileItem, _Mapping]]] = ..., default_mode: _Optional[int] = ..., optional: _Optional[bool] = ...) -> None: ...

class DownwardFile(_message.Message):
    __slots__ = ("path", "field_ref", "resource_field_ref", "mode")
    PATH_FIELD_NUMBER: _ClassVar[int]
    FIELD_REF_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_REF_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    path: str
    field_ref: FieldReference
    resource_field_ref: ResourceFieldReference
    mode: int
    def __init__(self, path: _Optional[str] = ..., field_ref: _Optional[_Union[FieldReference, _Mapping]] = ..., resource_field_ref: _Optional[_Union[ResourceFieldReference, _Mapping]] = ..., mode: _Optional[int] = ...) -> None: ...

class ProjectedVolume(_message.Message):
    __slots__ = ("config_maps", "secrets", "downward", "default_mode")
    CONFIG_MAPS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    DOWNWARD_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_MODE_FIELD_NUMBER: _ClassVar[int]
    config_maps: _containers.RepeatedCompositeFieldContainer[ConfigMapVolume]
    secrets: _containers.RepeatedCompositeFieldContainer[SecretVolume]
    downward: _containers.RepeatedCompositeFieldContainer[DownwardFile]
    default_mode: int
    def __init__(self, config_maps: _Optional[_Iterable[_Union[ConfigMapVolume, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[SecretVolume, _Mapping]]] = ..., downward: _Optional[_Iterable[_Union[DownwardFile, _Mapping]]] = ..., default_mode: _Optional[int] = ...) -> None: ...

class VolumeTemplate(_message.Message):
    __slots__ = ("size_bytes", "labels", "protection")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    PROTECTION_FIELD_NUMBER: _ClassVar[int]
    size_bytes: int
    labels: _containers.ScalarMap[str, str]
    protection: str
    def __init__(self, size_bytes: _Optional[int] = ..., labels: _Optional[_Mapping[str, str]] = ..., protection: _Optional[str] = ...) -> None: ...

class PersistentVolumeSource(_message.Message):
    __slots__ = ("name", "per_replica", "start_empty", "copy_from")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PER_REPLICA_FIELD_NUMBER: _ClassVar[int]
    START_EMPTY_FIELD_NUMBER: _ClassVar[int]
    COPY_FROM_FIELD_NUMBER: _ClassVar[int]
    name: str
    per_replica: VolumeTemplate
    start_empty: bool
    copy_from: str
    def __init__(self, name: _Optional[str] = ..., per_replica: _Optional[_Union[VolumeTemplate, _Mapping]] = ..., start_empty: _Optional[bool] = ..., copy_from: _Optional[str] = ...) -> None: ...

class HostPathVolume(_message.Message):
    __slots__ = ("path", "type")
    PATH_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    path: str
    type: str
    def __init__(self, path: _Optional[str] = ..., type: _Optional[str] = ...) -> None: ...

class Volume(_message.Message):
    __slots__ = ("name", "ephemeral", "config", "secret", "persistent", "config_map", "projected", "host_path")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EPHEMERAL_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    PERSISTENT_FIELD_NUMBER: _ClassVar[int]
    CONFIG_MAP_FIELD_NUMBER: _ClassVar[int]
    PROJECTED_FIELD_NUMBER: _ClassVar[int]
    HOST_PATH_FIELD_NUMBER: _ClassVar[int]
    name: str
    ephemeral: EphemeralVolume
    config: ConfigVolume
    secret: SecretVolume
    persistent: PersistentVolumeSource
    config_map: ConfigMapVolume
    projected: ProjectedVolume
    host_path: HostPathVolume
    def __init__(self, name: _Optional[str] = ..., ephemeral: _Optional[_Union[EphemeralVolume, _Mapping]] = ..., config: _Optional[_Union[ConfigVolume, _Mapping]] = ..., secret: _Optional[_Union[SecretVolume, _Mapping]] = ..., persistent: _Optional[_Union[PersistentVolumeSource, _Mapping]] = ..., config_map: _Optional[_Union[ConfigMapVolume, _Mapping]] = ..., projected: _Optional[_Union[ProjectedVolume, _Mapping]] = ..., host_path: _Optional[_Union[HostPathVolume, _Mapping]] = ...) -> None: ...

class Ulimit(_message.Message):
    __slots__ = ("name", "soft", "hard")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOFT_FIELD_NUMBER: _ClassVar[int]
    HARD_FIELD_NUMBER: _ClassVar[int]
    name: str
    soft: int
    hard: int
    def __init__(self, name: _Optional[str] = ..., soft: _Optional[int] = ..., hard: _Optional[int] = ...) -> None: ...

class Device(_message.Message):
    __slots__ = ("host_path", "container_path", "permissions", "cdi", "count", "min_memory_bytes", "shared")
    HOST_PATH_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_PATH_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    CDI_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    MIN_MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    host_path: str
    container_path: str
    permissions: str
    cdi: str
    count: int
    min_memory_bytes: int
    shared: bool
    def __init__(self, host_path: _Optional[str] = ..., container_path: _Optional[str] = ..., permissions: _Optional[str] = ..., cdi: _Optional[str] = ..., count: _Optional[int] = ..., min_memory_bytes: _Optional[int] = ..., shared: _Optional[bool] = ...) -> None: ...

class Container(_message.Message):
    __slots__ = ("name", "image", "process", "command", "args", "working_dir", "env", "ports", "resources", "startup_probe", "liveness_probe", "readiness_probe", "security_context", "image_pull_policy", "module", "volume_mounts", "init", "env_from", "substitution", "health_check", "post_start", "stop_signal", "stdin", "tty", "ulimits", "devices", "sidecar", "pre_stop")
    NAME_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    ARGS_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    STARTUP_PROBE_FIELD_NUMBER: _ClassVar[int]
    LIVENESS_PROBE_FIELD_NUMBER: _ClassVar[int]
    READINESS_PROBE_FIELD_NUMBER: _ClassVar[int]
    SECURITY_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    IMAGE_PULL_POLICY_FIELD_NUMBER: _ClassVar[int]
    MODULE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_MOUNTS_FIELD_NUMBER: _ClassVar[int]
    INIT_FIELD_NUMBER: _ClassVar[int]
    ENV_FROM_FIELD_NUMBER: _ClassVar[int]
    SUBSTITUTION_FIELD_NUMBER: _ClassVar[int]
    HEALTH_CHECK_FIELD_NUMBER: _ClassVar[int]
    POST_START_FIELD_NUMBER: _ClassVar[int]
    STOP_SIGNAL_FIELD_NUMBER: _ClassVar[int]
    STDIN_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    ULIMITS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    SIDECAR_FIELD_NUMBER: _ClassVar[int]
    PRE_STOP_FIELD_NUMBER: _ClassVar[int]
    name: str
    image: str
    process: _containers.RepeatedScalarFieldContainer[str]
    command: _containers.RepeatedScalarFieldContainer[str]
    args: _containers.RepeatedScalarFieldContainer[str]
    working_dir: str
    env: _containers.RepeatedCompositeFieldContainer[EnvVar]
    ports: _containers.RepeatedCompositeFieldContainer[ContainerPort]
    resources: Resources
    startup_probe: Probe
    liveness_probe: Probe
    readiness_probe: Probe
    security_context: SecurityContext
    image_pull_policy: ImagePullPolicy
    module: str
    volume_mounts: _containers.RepeatedCompositeFieldContainer[VolumeMount]
    init: bool
    env_from: _containers.RepeatedCompositeFieldContainer[EnvSource]
    substitution: Substitution
    health_check: HealthCheck
    post_start: _containers.RepeatedCompositeFieldContainer[Hook]
    stop_signal: str
    stdin: bool
    tty: bool
    ulimits: _containers.RepeatedCompositeFieldContainer[Ulimit]
    devices: _containers.RepeatedCompositeFieldContainer[Device]
    sidecar: bool
    pre_stop: _containers.RepeatedCompositeFieldContainer[Hook]
    def __init__(self, name: _Optional[str] = ..., image: _Optional[str] = ..., process: _Optional[_Iterable[str]] = ..., command: _Optional[_Iterable[str]] = ..., args: _Optional[_Iterable[str]] = ..., working_dir: _Optional[str] = ..., env: _Optional[_Iterable[_Union[EnvVar, _Mapping]]] = ..., ports: _Optional[_Iterable[_Union[ContainerPort, _Mapping]]] = ..., resources: _Optional[_Union[Resources, _Mapping]] = ..., startup_probe: _Optional[_Union[Probe, _Mapping]] = ..., liveness_probe: _Optional[_Union[Probe, _Mapping]] = ..., readiness_probe: _Optional[_Union[Probe, _Mapping]] = ..., security_context: _Optional[_Union[SecurityContext, _Mapping]] = ..., image_pull_policy: _Optional[_Union[ImagePullPolicy, str]] = ..., module: _Optional[str] = ..., volume_mounts: _Optional[_Iterable[_Union[VolumeMount, _Mapping]]] = ..., init: _Optional[bool] = ..., env_from: _Optional[_Iterable[_Union[EnvSource, _Mapping]]] = ..., substitution: _Optional[_Union[Substitution, str]] = ..., health_check: _Optional[_Union[HealthCheck, _Mapping]] = ..., post_start: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ..., stop_signal: _Optional[str] = ..., stdin: _Optional[bool] = ..., tty: _Optional[bool] = ..., ulimits: _Optional[_Iterable[_Union[Ulimit, _Mapping]]] = ..., devices: _Optional[_Iterable[_Union[Device, _Mapping]]] = ..., sidecar: _Optional[bool] = ..., pre_stop: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ...) -> None: ...

class LabelRequirement(_message.Message):
    __slots__ = ("key", "operator", "values")
    KEY_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    key: str
    operator: str
    values: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, key: _Optional[str] = ..., operator: _Optional[str] = ..., values: _Optional[_Iterable[str]] = ...) -> None: ...

class LabelSelector(_message.Message):
    __slots__ = ("match_labels", "match_expressions")
    class MatchLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    MATCH_LABELS_FIELD_NUMBER: _ClassVar[int]
    MATCH_EXPRESSIONS_FIELD_NUMBER: _ClassVar[int]
    match_labels: _containers.ScalarMap[str, str]
    match_expressions: _containers.RepeatedCompositeFieldContainer[LabelRequirement]
    def __init__(self, match_labels: _Optional[_Mapping[str, str]] = ..., match_expressions: _Optional[_Iterable[_Union[LabelRequirement, _Mapping]]] = ...) -> None: ...

class NodeAffinity(_message.Message):
    __slots__ = ("match_expressions", "required", "weight")
    MATCH_EXPRESSIONS_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    match_expressions: _containers.RepeatedCompositeFieldContainer[LabelRequirement]
    required: bool
    weight: int
    def __init__(self, match_expressions: _Optional[_Iterable[_Union[LabelRequirement, _Mapping]]] = ..., required: _Optional[bool] = ..., weight: _Optional[int] = ...) -> None: ...

class Toleration(_message.Message):
    __slots__ = ("key", "operator", "value", "effect")
    KEY_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    key: str
    operator: str
    value: str
    effect: TaintEffect
    def __init__(self, key: _Optional[str] = ..., operator: _Optional[str] = ..., value: _Optional[str] = ..., effect: _Optional[_Union[TaintEffect, str]] = ...) -> None: ...

class Affinity(_message.Message):
    __slots__ = ("workload", "match_labels", "topology_key", "required", "weight", "match_expressions")
    class MatchLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    MATCH_LABELS_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_KEY_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    MATCH_EXPRESSIONS_FIELD_NUMBER: _ClassVar[int]
    workload: str
    match_labels: _containers.ScalarMap[str, str]
    topology_key: str
    required: bool
    weight: int
    match_expressions: _containers.RepeatedCompositeFieldContainer[LabelRequirement]
    def __init__(self, workload: _Optional[str] = ..., match_labels: _Optional[_Mapping[str, str]] = ..., topology_key: _Optional[str] = ..., required: _Optional[bool] = ..., weight: _Optional[int] = ..., match_expressions: _Optional[_Iterable[_Union[LabelRequirement, _Mapping]]] = ...) -> None: ...

class AntiAffinity(_message.Message):
    __slots__ = ("workload", "topology_key", "required", "match_labels", "weight", "match_expressions")
    class MatchLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_KEY_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    MATCH_LABELS_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    MATCH_EXPRESSIONS_FIELD_NUMBER: _ClassVar[int]
    workload: str
    topology_key: str
    required: bool
    match_labels: _containers.ScalarMap[str, str]
    weight: int
    match_expressions: _containers.RepeatedCompositeFieldContainer[LabelRequirement]
    def __init__(self, workload: _Optional[str] = ..., topology_key: _Optional[str] = ..., required: _Optional[bool] = ..., match_labels: _Optional[_Mapping[str, str]] = ..., weight: _Optional[int] = ..., match_expressions: _Optional[_Iterable[_Union[LabelRequirement, _Mapping]]] = ...) -> None: ...

class SpreadConstraint(_message.Message):
    __slots__ = ("topology_key", "max_skew", "required")
    TOPOLOGY_KEY_FIELD_NUMBER: _ClassVar[int]
    MAX_SKEW_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    topology_key: str
    max_skew: int
    required: bool
    def __init__(self, topology_key: _Optional[str] = ..., max_skew: _Optional[int] = ..., required: _Optional[bool] = ...) -> None: ...

class Placement(_message.Message):
    __slots__ = ("regions", "zones", "required", "node_selector", "tolerations", "anti_affinity", "spread", "affinity", "require_limits", "node_affinity")
    class NodeSelectorEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REGIONS_FIELD_NUMBER: _ClassVar[int]
    ZONES_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    NODE_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    TOLERATIONS_FIELD_NUMBER: _ClassVar[int]
    ANTI_AFFINITY_FIELD_NUMBER: _ClassVar[int]
    SPREAD_FIELD_NUMBER: _ClassVar[int]
    AFFINITY_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    NODE_AFFINITY_FIELD_NUMBER: _ClassVar[int]
    regions: _containers.RepeatedScalarFieldContainer[str]
    zones: _containers.RepeatedScalarFieldContainer[str]
    required: bool
    node_selector: _containers.ScalarMap[str, str]
    tolerations: _containers.RepeatedCompositeFieldContainer[Toleration]
    anti_affinity: _containers.RepeatedCompositeFieldContainer[AntiAffinity]
    spread: _containers.RepeatedCompositeFieldContainer[SpreadConstraint]
    affinity: _containers.RepeatedCompositeFieldContainer[Affinity]
    require_limits: bool
    node_affinity: _containers.RepeatedCompositeFieldContainer[NodeAffinity]
    def __init__(self, regions: _Optional[_Iterable[str]] = ..., zones: _Optional[_Iterable[str]] = ..., required: _Optional[bool] = ..., node_selector: _Optional[_Mapping[str, str]] = ..., tolerations: _Optional[_Iterable[_Union[Toleration, _Mapping]]] = ..., anti_affinity: _Optional[_Iterable[_Union[AntiAffinity, _Mapping]]] = ..., spread: _Optional[_Iterable[_Union[SpreadConstraint, _Mapping]]] = ..., affinity: _Optional[_Iterable[_Union[Affinity, _Mapping]]] = ..., require_limits: _Optional[bool] = ..., node_affinity: _Optional[_Iterable[_Union[NodeAffinity, _Mapping]]] = ...) -> None: ...

class Backoff(_message.Message):
    __slots__ = ("initial_ms", "max_ms", "reset_ms")
    INITIAL_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_MS_FIELD_NUMBER: _ClassVar[int]
    RESET_MS_FIELD_NUMBER: _ClassVar[int]
    initial_ms: int
    max_ms: int
    reset_ms: int
    def __init__(self, initial_ms: _Optional[int] = ..., max_ms: _Optional[int] = ..., reset_ms: _Optional[int] = ...) -> None: ...

class RestartPolicy(_message.Message):
    __slots__ = ("policy", "max_retries", "backoff", "keep_finished")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRIES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    KEEP_FINISHED_FIELD_NUMBER: _ClassVar[int]
    policy: RestartPolicyKind
    max_retries: int
    backoff: Backoff
    keep_finished: bool
    def __init__(self, policy: _Optional[_Union[RestartPolicyKind, str]] = ..., max_retries: _Optional[int] = ..., backoff: _Optional[_Union[Backoff, _Mapping]] = ..., keep_finished: _Optional[bool] = ...) -> None: ...

class CanaryStep(_message.Message):
    __slots__ = ("weight", "pause_ms")
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    weight: int
    pause_ms: int
    def __init__(self, weight: _Optional[int] = ..., pause_ms: _Optional[int] = ...) -> None: ...

class Canary(_message.Message):
    __slots__ = ("steps",)
    STEPS_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[CanaryStep]
    def __init__(self, steps: _Optional[_Iterable[_Union[CanaryStep, _Mapping]]] = ...) -> None: ...

class Rollout(_message.Message):
    __slots__ = ("strategy", "max_surge", "max_unavailable", "min_available", "min_ready_ms", "progress_deadline_ms", "auto_rollback", "canary", "restart_on_secret_change", "on_delete")
    STRATEGY_FIELD_NUMBER: _ClassVar[int]
    MAX_SURGE_FIELD_NUMBER: _ClassVar[int]
    MAX_UNAVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MIN_AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MIN_READY_MS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    AUTO_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    CANARY_FIELD_NUMBER: _ClassVar[int]
    RESTART_ON_SECRET_CHANGE_FIELD_NUMBER: _ClassVar[int]
    ON_DELETE_FIELD_NUMBER: _ClassVar[int]
    strategy: RolloutStrategy
    max_surge: int
    max_unavailable: int
    min_available: int
    min_ready_ms: int
    progress_deadline_ms: int
    auto_rollback: bool
    canary: Canary
    restart_on_secret_change: bool
    on_delete: bool
    def __init__(self, strategy: _Optional[_Union[RolloutStrategy, str]] = ..., max_surge: _Optional[int] = ..., max_unavailable: _Optional[int] = ..., min_available: _Optional[int] = ..., min_ready_ms: _Optional[int] = ..., progress_deadline_ms: _Optional[int] = ..., auto_rollback: _Optional[bool] = ..., canary: _Optional[_Union[Canary, _Mapping]] = ..., restart_on_secret_change: _Optional[bool] = ..., on_delete: _Optional[bool] = ...) -> None: ...

class Disruption(_message.Message):
    __slots__ = ("offline_grace_ms", "on_reconnect", "lease_duration_ms")
    OFFLINE_GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    ON_RECONNECT_FIELD_NUMBER: _ClassVar[int]
    LEASE_DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    offline_grace_ms: int
    on_reconnect: ReconnectRule
    lease_duration_ms: int
    def __init__(self, offline_grace_ms: _Optional[int] = ..., on_reconnect: _Optional[_Union[ReconnectRule, str]] = ..., lease_duration_ms: _Optional[int] = ...) -> None: ...

class PreStop(_message.Message):
    __slots__ = ("exec", "http", "sleep_ms")
    EXEC_FIELD_NUMBER: _ClassVar[int]
    HTTP_FIELD_NUMBER: _ClassVar[int]
    SLEEP_MS_FIELD_NUMBER: _ClassVar[int]
    exec: ExecProbe
    http: HttpProbe
    sleep_ms: int
    def __init__(self, exec: _Optional[_Union[ExecProbe, _Mapping]] = ..., http: _Optional[_Union[HttpProbe, _Mapping]] = ..., sleep_ms: _Optional[int] = ...) -> None: ...

class Termination(_message.Message):
    __slots__ = ("grace_period_ms", "pre_stop")
    GRACE_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    PRE_STOP_FIELD_NUMBER: _ClassVar[int]
    grace_period_ms: int
    pre_stop: PreStop
    def __init__(self, grace_period_ms: _Optional[int] = ..., pre_stop: _Optional[_Union[PreStop, _Mapping]] = ...) -> None: ...

class Schedule(_message.Message):
    __slots__ = ("cron", "time_zone", "concurrency", "missed", "history", "suspend")
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    SUSPEND_FIELD_NUMBER: _ClassVar[int]
    cron: str
    time_zone: str
    concurrency: ConcurrencyPolicy
    missed: MissedRuns
    history: int
    suspend: bool
    def __init__(self, cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., concurrency: _Optional[_Union[ConcurrencyPolicy, str]] = ..., missed: _Optional[_Union[MissedRuns, str]] = ..., history: _Optional[int] = ..., suspend: _Optional[bool] = ...) -> None: ...

class Completion(_message.Message):
    __slots__ = ("parallelism", "completions", "ttl_after_finished_ms", "active_deadline_ms", "indexed", "max_retries_per_index", "max_failed_indexes")
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    COMPLETIONS_FIELD_NUMBER: _ClassVar[int]
    TTL_AFTER_FINISHED_MS_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    INDEXED_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRIES_PER_INDEX_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILED_INDEXES_FIELD_NUMBER: _ClassVar[int]
    parallelism: int
    completions: int
    ttl_after_finished_ms: int
    active_deadline_ms: int
    indexed: bool
    max_retries_per_index: int
    max_failed_indexes: int
    def __init__(self, parallelism: _Optional[int] = ..., completions: _Optional[int] = ..., ttl_after_finished_ms: _Optional[int] = ..., active_deadline_ms: _Optional[int] = ..., indexed: _Optional[bool] = ..., max_retries_per_index: _Optional[int] = ..., max_failed_indexes: _Optional[int] = ...) -> None: ...

class SecretReference(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class Egress(_message.Message):
    __slots__ = ("allow",)
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    allow: _containers.RepeatedCompositeFieldContainer[EgressRule]
    def __init__(self, allow: _Optional[_Iterable[_Union[EgressRule, _Mapping]]] = ...) -> None: ...

class EgressRule(_message.Message):
    __slots__ = ("cidr", "ports", "protocol", "host")
    CIDR_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    cidr: str
    ports: _containers.RepeatedScalarFieldContainer[int]
    protocol: Protocol
    host: str
    def __init__(self, cidr: _Optional[str] = ..., ports: _Optional[_Iterable[int]] = ..., protocol: _Optional[_Union[Protocol, str]] = ..., host: _Optional[str] = ...) -> None: ...

class Dependency(_message.Message):
    __slots__ = ("workload", "condition", "optional")
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    workload: str
    condition: DependencyCondition
    optional: bool
    def __init__(self, workload: _Optional[str] = ..., condition: _Optional[_Union[DependencyCondition, str]] = ..., optional: _Optional[bool] = ...) -> None: ...

class Ordinals(_message.Message):
    __slots__ = ("start", "parallel", "partition")
    START_FIELD_NUMBER: _ClassVar[int]
    PARALLEL_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    start: int
    parallel: bool
    partition: int
    def __init__(self, start: _Optional[int] = ..., parallel: _Optional[bool] = ..., partition: _Optional[int] = ...) -> None: ...

class HostAlias(_message.Message):
    __slots__ = ("ip", "hostnames")
    IP_FIELD_NUMBER: _ClassVar[int]
    HOSTNAMES_FIELD_NUMBER: _ClassVar[int]
    ip: str
    hostnames: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ip: _Optional[str] = ..., hostnames: _Optional[_Iterable[str]] = ...) -> None: ...

class DnsConfig(_message.Message):
    __slots__ = ("nameservers", "searches", "options", "replace")
    NAMESERVERS_FIELD_NUMBER: _ClassVar[int]
    SEARCHES_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    nameservers: _containers.RepeatedScalarFieldContainer[str]
    searches: _containers.RepeatedScalarFieldContainer[str]
    options: _containers.RepeatedScalarFieldContainer[str]
    replace: bool
    def __init__(self, nameservers: _Optional[_Iterable[str]] = ..., searches: _Optional[_Iterable[str]] = ..., options: _Optional[_Iterable[str]] = ..., replace: _Optional[bool] = ...) -> None: ...

class WorkloadSpec(_message.Message):
    __slots__ = ("type", "replicas", "priority", "containers", "placement", "restart_policy", "rollout", "disruption", "termination", "security_context", "schedule", "completion", "volumes", "image_pull_secrets", "egress", "shm_size_bytes", "init_containers", "ordinals", "depends_on", "replica_labels", "replica_annotations", "hostname", "subdomain", "domainname", "host_aliases", "dns", "service_account", "bucket", "step", "share_process_namespace", "batch")
    class ReplicaLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ReplicaAnnotationsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    RESTART_POLICY_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    DISRUPTION_FIELD_NUMBER: _ClassVar[int]
    TERMINATION_FIELD_NUMBER: _ClassVar[int]
    SECURITY_CONTEXT_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    COMPLETION_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    IMAGE_PULL_SECRETS_FIELD_NUMBER: _ClassVar[int]
    EGRESS_FIELD_NUMBER: _ClassVar[int]
    SHM_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    INIT_CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    ORDINALS_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_FIELD_NUMBER: _ClassVar[int]
    REPLICA_LABELS_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    SUBDOMAIN_FIELD_NUMBER: _ClassVar[int]
    DOMAINNAME_FIELD_NUMBER: _ClassVar[int]
    HOST_ALIASES_FIELD_NUMBER: _ClassVar[int]
    DNS_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    SHARE_PROCESS_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    type: WorkloadType
    replicas: int
    priority: int
    containers: _containers.RepeatedCompositeFieldContainer[Container]
    placement: Placement
    restart_policy: RestartPolicy
    rollout: Rollout
    disruption: Disruption
    termination: Termination
    security_context: SecurityContext
    schedule: Schedule
    completion: Completion
    volumes: _containers.RepeatedCompositeFieldContainer[Volume]
    image_pull_secrets: _containers.RepeatedCompositeFieldContainer[SecretReference]
    egress: Egress
    shm_size_bytes: int
    init_containers: _containers.RepeatedCompositeFieldContainer[Container]
    ordinals: Ordinals
    depends_on: _containers.RepeatedCompositeFieldContainer[Dependency]
    replica_labels: _containers.ScalarMap[str, str]
    replica_annotations: _containers.ScalarMap[str, str]
    hostname: str
    subdomain: str
    domainname: str
    host_aliases: _containers.RepeatedCompositeFieldContainer[HostAlias]
    dns: DnsConfig
    service_account: str
    bucket: BucketUse
    step: StepAttempt
    share_process_namespace: bool
    batch: BatchWorker
    def __init__(self, type: _Optional[_Union[WorkloadType, str]] = ..., replicas: _Optional[int] = ..., priority: _Optional[int] = ..., containers: _Optional[_Iterable[_Union[Container, _Mapping]]] = ..., placement: _Optional[_Union[Placement, _Mapping]] = ..., restart_policy: _Optional[_Union[RestartPolicy, _Mapping]] = ..., rollout: _Optional[_Union[Rollout, _Mapping]] = ..., disruption: _Optional[_Union[Disruption, _Mapping]] = ..., termination: _Optional[_Union[Termination, _Mapping]] = ..., security_context: _Optional[_Union[SecurityContext, _Mapping]] = ..., schedule: _Optional[_Union[Schedule, _Mapping]] = ..., completion: _Optional[_Union[Completion, _Mapping]] = ..., volumes: _Optional[_Iterable[_Union[Volume, _Mapping]]] = ..., image_pull_secrets: _Optional[_Iterable[_Union[SecretReference, _Mapping]]] = ..., egress: _Optional[_Union[Egress, _Mapping]] = ..., shm_size_bytes: _Optional[int] = ..., init_containers: _Optional[_Iterable[_Union[Container, _Mapping]]] = ..., ordinals: _Optional[_Union[Ordinals, _Mapping]] = ..., depends_on: _Optional[_Iterable[_Union[Dependency, _Mapping]]] = ..., replica_labels: _Optional[_Mapping[str, str]] = ..., replica_annotations: _Optional[_Mapping[str, str]] = ..., hostname: _Optional[str] = ..., subdomain: _Optional[str] = ..., domainname: _Optional[str] = ..., host_aliases: _Optional[_Iterable[_Union[HostAlias, _Mapping]]] = ..., dns: _Optional[_Union[DnsConfig, _Mapping]] = ..., service_account: _Optional[str] = ..., bucket: _Optional[_Union[BucketUse, _Mapping]] = ..., step: _Optional[_Union[StepAttempt, _Mapping]] = ..., share_process_namespace: _Optional[bool] = ..., batch: _Optional[_Union[BatchWorker, _Mapping]] = ...) -> None: ...

class BatchCommand(_message.Message):
    __slots__ = ("command", "env", "cpu_millis", "memory_bytes", "slots", "timeout_ms", "at_most_once", "files", "packages", "programs", "directory", "home", "form", "columns", "scratch_bytes")
    class EnvEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class PackagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ProgramsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    AT_MOST_ONCE_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    PACKAGES_FIELD_NUMBER: _ClassVar[int]
    PROGRAMS_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    HOME_FIELD_NUMBER: _ClassVar[int]
    FORM_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    SCRATCH_BYTES_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    env: _containers.ScalarMap[str, str]
    cpu_millis: int
    memory_bytes: int
    slots: int
    timeout_ms: int
    at_most_once: bool
    files: str
    packages: _containers.ScalarMap[str, str]
    programs: _containers.ScalarMap[str, str]
    directory: str
    home: str
    form: str
    columns: _containers.RepeatedScalarFieldContainer[str]
    scratch_bytes: int
    def __init__(self, command: _Optional[_Iterable[str]] = ..., env: _Optional[_Mapping[str, str]] = ..., cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., slots: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., at_most_once: _Optional[bool] = ..., files: _Optional[str] = ..., packages: _Optional[_Mapping[str, str]] = ..., programs: _Optional[_Mapping[str, str]] = ..., directory: _Optional[str] = ..., home: _Optional[str] = ..., form: _Optional[str] = ..., columns: _Optional[_Iterable[str]] = ..., scratch_bytes: _Optional[int] = ...) -> None: ...

class BatchWorker(_message.Message):
    __slots__ = ("workflow", "version", "step", "each")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    EACH_FIELD_NUMBER: _ClassVar[int]
    workflow: str
    version: int
    step: str
    each: BatchCommand
    def __init__(self, workflow: _Optional[str] = ..., version: _Optional[int] = ..., step: _Optional[str] = ..., each: _Optional[_Union[BatchCommand, _Mapping]] = ...) -> None: ...

class StepAttempt(_message.Message):
    __slots__ = ("run", "token", "attempt", "key", "has_input", "bucket", "prefix", "verbatim", "downloads", "redact")
    RUN_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    HAS_INPUT_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    VERBATIM_FIELD_NUMBER: _ClassVar[int]
    DOWNLOADS_FIELD_NUMBER: _ClassVar[int]
    REDACT_FIELD_NUMBER: _ClassVar[int]
    run: int
    token: int
    attempt: int
    key: str
    has_input: bool
    bucket: str
    prefix: str
    verbatim: _containers.RepeatedScalarFieldContainer[str]
    downloads: bool
    redact: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, run: _Optional[int] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., key: _Optional[str] = ..., has_input: _Optional[bool] = ..., bucket: _Optional[str] = ..., prefix: _Optional[str] = ..., verbatim: _Optional[_Iterable[str]] = ..., downloads: _Optional[bool] = ..., redact: _Optional[_Iterable[str]] = ...) -> None: ...

class BucketUse(_message.Message):
    __slots__ = ("name", "read_only")
    NAME_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    name: str
    read_only: bool
    def __init__(self, name: _Optional[str] = ..., read_only: _Optional[bool] = ...) -> None: ...

class Metadata(_message.Message):
    __slots__ = ("name", "namespace", "labels", "annotations")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class AnnotationsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    labels: _containers.ScalarMap[str, str]
    annotations: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., namespace: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., annotations: _Optional[_Mapping[str, str]] = ...) -> None: ...
