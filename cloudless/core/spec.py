"""Defines the workload spec of a manifest as immutable domain objects.

The classes mirror `proto/cloudless/api/v1/spec.proto` field for field, and `cloudless.api.v1.convert` maps them by
name. Integers are in canonical units: milli-CPUs, bytes, bits per second, milliseconds. A manifest writes them as
quantities, under the key given by the `quantity` metadata. Zero, an empty string and None mean "unset" until
`cloudless.core.rules.defaults` fills them in.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated

from cloudless.core.fields import KEY, KIND, quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since, recurring


class WorkloadType(StrEnum):
    """Lists the types of workload. Values are as spelled in the manifest; names match the proto enum."""

    SERVICE = "service"
    SYSTEM = "system"
    JOB = "job"
    CRON = "cron"


class Protocol(StrEnum):
    TCP = "TCP"
    UDP = "UDP"


class RestartPolicyKind(StrEnum):
    ALWAYS = "Always"
    ON_FAILURE = "OnFailure"
    NEVER = "Never"


class TaintEffect(StrEnum):
    NO_SCHEDULE = "NoSchedule"
    PREFER_NO_SCHEDULE = "PreferNoSchedule"
    NO_EXECUTE = "NoExecute"


class RolloutStrategy(StrEnum):
    ROLLING_UPDATE = "RollingUpdate"
    RECREATE = "Recreate"
    CANARY = "Canary"
    BLUE_GREEN = "BlueGreen"


class ReconnectRule(StrEnum):
    KEEP_OLDEST = "KeepOldest"
    KEEP_NEWEST = "KeepNewest"


class ConcurrencyPolicy(StrEnum):
    ALLOW = "Allow"
    FORBID = "Forbid"
    REPLACE = "Replace"


class MissedRuns(StrEnum):
    SKIP = "Skip"
    RUN_ONCE = "RunOnce"
    RUN_ALL = "RunAll"


@quick_frozen
class ResourceAmounts:
    cpu_millis: int = quantity("cpu", key="cpu")
    memory_bytes: int = quantity("bytes", key="memory")
    storage_bytes: int = quantity("bytes", key="storage")
    egress_bps: int = quantity("bitrate", key="egress")
    pids: int = 0


@quick_frozen
class Resources:
    requests: ResourceAmounts = ResourceAmounts()
    limits: ResourceAmounts = ResourceAmounts()
    unlimited: Annotated[bool, Since(14)] = False


@quick_frozen
class SecretKeyReference:
    """Names one value of a secret of the workload's namespace."""

    name: str = ""
    key: str = ""
    optional: Annotated[bool, Since(14)] = False


@quick_frozen
class ConfigMapKeyReference:
    """Names one value of a config map of the workload's namespace."""

    name: str = ""
    key: str = ""
    optional: bool = False


@quick_frozen
class FieldReference:
    """Names a fact about the replica, named as in Kubernetes' downward API."""

    field_path: str = ""


@quick_frozen
class ResourceFieldReference:
    """Names a request or limit of a container. An unset limit resolves to the amount that the node's owner lends."""

    container_name: str = ""
    resource: str = ""
    divisor: str = quantity("scalar_string", key="divisor", default="")


@quick_frozen
class ValueSource:
    secret_key_ref: SecretKeyReference | None = None
    config_map_key_ref: Annotated[ConfigMapKeyReference | None, Since(14)] = None
    field_ref: Annotated[FieldReference | None, Since(14)] = None
    resource_field_ref: Annotated[ResourceFieldReference | None, Since(14)] = None


@quick_frozen
class EnvVar:
    """A literal `value`, or a source that is resolved when the container starts."""

    name: str = ""
    value: str = ""
    value_from: ValueSource | None = None


@quick_frozen
class EnvReference:
    """Names a config map or secret of the workload's namespace."""

    name: str = ""
    optional: bool = False


@quick_frozen
class EnvSource:
    """Provides a variable for each key of one config map or secret."""

    prefix: str = ""
    config_map_ref: EnvReference | None = None
    secret_ref: EnvReference | None = None


@quick_frozen
class ContainerPort:
    name: str = ""
    container_port: int = 0
    protocol: Protocol | None = None
    host_port: int = 0


@quick_frozen
class HttpProbe:
    path: str = ""
    port: str = quantity("port", key="port", default="")
    scheme: str = ""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class TcpProbe:
    port: str = quantity("port", key="port", default="")


@quick_frozen
class ExecProbe:
    command: tuple[str, ...] = ()


@quick_frozen
class GrpcProbe:
    port: str = quantity("port", key="port", default="")
    service: str = ""


@quick_frozen
class Probe:
    """Describes a probe. Exactly one of http, tcp, exec, grpc is set."""

    http: HttpProbe | None = None
    tcp: TcpProbe | None = None
    exec: ExecProbe | None = None
    grpc: GrpcProbe | None = None
    initial_delay_ms: int = quantity("duration", key="initialDelay")
    period_ms: int = quantity("duration", key="period")
    timeout_ms: int = quantity("duration", key="timeout")
    success_threshold: int = 0
    failure_threshold: int = 0


@quick_frozen
class HealthCheck:
    """Describes a Docker health check. It decides readiness and never restarts the container. Each unset field comes
    from the image's HEALTHCHECK, then from Docker's default."""

    command: tuple[str, ...] = ()
    interval_ms: int = quantity("duration", key="interval")
    timeout_ms: int = quantity("duration", key="timeout")
    start_period_ms: int = quantity("duration", key="startPeriod")
    start_interval_ms: int = quantity("duration", key="startInterval")
    retries: int = 0


@quick_frozen
class Hook:
    """Describes an action that runs for a container. Exactly one field is set."""

    exec: ExecProbe | None = None
    http: HttpProbe | None = None
    sleep_ms: int = quantity("duration", key="sleep")


@quick_frozen
class Capabilities:
    drop: tuple[str, ...] = ()
    add: tuple[str, ...] = ()


@quick_frozen
class SecurityProfile:
    type: str = ""
    path: str = ""


@quick_frozen
class SELinuxOptions:
    user: str = ""
    role: str = ""
    type: str = ""
    level: str = ""


@quick_frozen
class Sysctl:
    name: str = ""
    value: str = dataclasses.field(default="", metadata={KIND: "scalar_string"})


@quick_frozen
class SecurityContext:
    """Holds security settings. None means unset. A container's value overrides the workload's value."""

    run_as_non_root: bool | None = None
    run_as_user: int | None = None
    run_as_group: int | None = None
    read_only_root_filesystem: bool | None = None
    capabilities: Capabilities | None = None
    privileged: bool | None = None
    host_network: bool | None = None
    seccomp_profile: SecurityProfile | None = None
    app_armor_profile: SecurityProfile | None = None
    runtime_class_name: str = ""
    host_pid: bool | None = dataclasses.field(default=None, metadata={KEY: "hostPID"})
    host_ipc: bool | None = dataclasses.field(default=None, metadata={KEY: "hostIPC"})
    se_linux_options: SELinuxOptions | None = None
    sysctls: tuple[Sysctl, ...] = ()
    host_users: bool | None = None
    user: Annotated[str, Since(14)] = ""
    group: Annotated[str, Since(14)] = ""
    supplemental_groups: Annotated[tuple[str, ...], Since(14)] = ()
    fs_group: Annotated[int | None, Since(14)] = None
    allow_unsandboxed: Annotated[bool | None, Since(18)] = None


class Substitution(StrEnum):
    KUBERNETES = "Kubernetes"
    NONE = "None"


class ImagePullPolicy(StrEnum):
    ALWAYS = "Always"
    IF_NOT_PRESENT = "IfNotPresent"
    NEVER = "Never"


@quick_frozen
class VolumeMount:
    name: str = ""
    mount_path: str = ""
    read_only: bool = False
    sub_path: Annotated[str, Since(14)] = ""
    sub_path_expr: Annotated[str, Since(14)] = ""


@quick_frozen
class EphemeralVolume:
    size_limit_bytes: int = quantity("bytes", key="sizeLimit")
    from_image: bool = False  # starts as a copy of the image's directory at its mount path
    memory: Annotated[bool, Since(14)] = False
    mode: Annotated[int, Since(14)] = quantity("mode", key="mode")


@quick_frozen
class FileItem:
    """One key of a config map or secret, as a file."""

    key: str = ""
    path: str = ""
    mode: int = quantity("mode", key="mode")


@quick_frozen
class ConfigVolume:
    """Files by name, as the manifest has them. Containers only read them."""

    files: Mapping[str, str] = dataclasses.field(default_factory=dict)
    default_mode: Annotated[int, Since(14)] = quantity("mode", key="defaultMode")


@quick_frozen
class SecretVolume:
    """Provides a file for each key of a secret of the workload's namespace. Containers only read them."""

    name: str = ""
    items: Annotated[tuple[FileItem, ...], Since(14)] = ()
    default_mode: Annotated[int, Since(14)] = quantity("mode", key="defaultMode")
    optional: Annotated[bool, Since(14)] = False


@quick_frozen
class ConfigMapVolume:
    """Provides a file for each key of a config map of the workload's namespace. Containers only read them."""

    name: str = ""
    items: tuple[FileItem, ...] = ()
    default_mode: int = quantity("mode", key="defaultMode")
    optional: bool = False


@quick_frozen
class DownwardFile:
    """A fact about the replica, as a file. Exactly one reference is set."""

    path: str = ""
    field_ref: FieldReference | None = None
    resource_field_ref: ResourceFieldReference | None = None
    mode: int = quantity("mode", key="mode")


@quick_frozen
class ProjectedVolume:
    """Files from several sources in one directory. Containers only read them."""

    config_maps: tuple[ConfigMapVolume, ...] = ()
    secrets: tuple[SecretVolume, ...] = ()
    downward: tuple[DownwardFile, ...] = ()
    default_mode: int = quantity("mode", key="defaultMode")


@quick_frozen
class VolumeTemplate:
    """The Volume resources that are created for replicas with ordinals, one each. They outlive the workload."""

    size_bytes: int = quantity("bytes", key="size")
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    protection: Annotated[str, Since(18)] = ""


@quick_frozen
class PersistentVolumeSource:
    """Names a Volume resource of the workload's namespace. Exactly one of `name` and `per_replica` is set."""

    name: str = ""
    per_replica: VolumeTemplate | None = None
    start_empty: bool = False
    copy_from: str = ""


@quick_frozen
class HostPathVolume:
    """Names a path on the node. The node's owner must list it, and policies must allow it."""

    path: str = ""
    type: str = ""


@quick_frozen
class Volume:
    """Describes a volume of a workload. Exactly one kind is set."""

    name: str = ""
    ephemeral: EphemeralVolume | None = None
    config: ConfigVolume | None = None
    secret: SecretVolume | None = None
    persistent: Annotated[PersistentVolumeSource | None, Since(14)] = None
    config_map: Annotated[ConfigMapVolume | None, Since(14)] = None
    projected: Annotated[ProjectedVolume | None, Since(14)] = None
    host_path: Annotated[HostPathVolume | None, Since(14)] = None


@quick_frozen
class Ulimit:
    """Describes a resource limit of a process, as setrlimit sets it."""

    name: str = ""
    soft: int = 0
    hard: int = 0


@quick_frozen
class Device:
    """Describes a device of the node. Its owner must list it, and policies must allow it. Exactly one of `host_path`
    and `cdi` is set."""

    host_path: str = ""
    container_path: str = ""
    permissions: str = ""
    cdi: str = ""  # the name of a device, or only a kind, from which the scheduler selects
    count: Annotated[int, Since(17)] = 0  # this and the following fields are for a kind
    min_memory_bytes: Annotated[int, Since(17)] = quantity("bytes", key="minMemory")
    shared: Annotated[bool, Since(17)] = False


@quick_frozen
class Container:
    """Describes a container. Exactly one of `image` (an OCI image), `process` (an argv on the machine itself) and
    `module` (a WebAssembly module) is set."""

    name: str = ""
    image: str = ""
    process: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    working_dir: str = ""
    env: tuple[EnvVar, ...] = ()
    ports: tuple[ContainerPort, ...] = ()
    resources: Resources = Resources()
    startup_probe: Probe | None = None
    liveness_probe: Probe | None = None
    readiness_probe: Probe | None = None
    security_context: SecurityContext | None = None
    image_pull_policy: ImagePullPolicy | None = None
    module: str = ""
    volume_mounts: tuple[VolumeMount, ...] = ()
    init: bool = False  # applies to an image; a process or a module is never process 1
    env_from: Annotated[tuple[EnvSource, ...], Since(14)] = ()
    substitution: Annotated[Substitution | None, Since(14)] = None
    health_check: Annotated[HealthCheck | None, Since(14)] = None
    post_start: Annotated[tuple[Hook, ...], Since(14)] = ()
    stop_signal: Annotated[str, Since(14)] = ""
    stdin: Annotated[bool, Since(14)] = False
    tty: Annotated[bool, Since(14)] = False
    ulimits: Annotated[tuple[Ulimit, ...], Since(14)] = ()
    devices: Annotated[tuple[Device, ...], Since(14)] = ()
    sidecar: Annotated[bool, Since(14)] = False
    pre_stop: Annotated[tuple[Hook, ...], Since(14)] = ()


@quick_frozen
class LabelRequirement:
    key: str = ""
    operator: str = ""
    values: tuple[str, ...] = ()


@quick_frozen
class LabelSelector:
    """Matches labels that meet all conditions. An empty selector matches everything."""

    match_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    match_expressions: tuple[LabelRequirement, ...] = ()


@quick_frozen
class NodeAffinity:
    """Selects nodes whose labels meet all conditions. A node must match one of the required terms."""

    match_expressions: tuple[LabelRequirement, ...] = ()
    required: bool = False
    weight: int = 0


@quick_frozen
class Toleration:
    key: str = ""
    operator: str = ""
    value: str = ""
    effect: TaintEffect | None = None


@quick_frozen
class Affinity:
    """Places a replica near the replicas of other workloads in its namespace, selected by name or by labels."""

    workload: str = ""
    match_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    topology_key: str = ""
    required: bool = False
    weight: int = 0
    match_expressions: Annotated[tuple[LabelRequirement, ...], Since(14)] = ()


@quick_frozen
class AntiAffinity:
    workload: str = ""
    topology_key: str = ""
    required: bool = False
    match_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    weight: int = 0
    match_expressions: Annotated[tuple[LabelRequirement, ...], Since(14)] = ()


@quick_frozen
class SpreadConstraint:
    topology_key: str = ""
    max_skew: int = 0
    required: bool = False


@quick_frozen
class Placement:
    regions: tuple[str, ...] = ()
    zones: tuple[str, ...] = ()
    required: bool = False
    node_selector: Mapping[str, str] = dataclasses.field(default_factory=dict)
    tolerations: tuple[Toleration, ...] = ()
    anti_affinity: tuple[AntiAffinity, ...] = ()
    spread: tuple[SpreadConstraint, ...] = ()
    affinity: tuple[Affinity, ...] = ()
    require_limits: bool = False
    node_affinity: Annotated[tuple[NodeAffinity, ...], Since(14)] = ()


@quick_frozen
class Backoff:
    initial_ms: int = quantity("duration", key="initial")
    max_ms: int = quantity("duration", key="max")
    reset_ms: int = quantity("duration", key="reset")


NO_RETRIES: int = -1  # the `max_retries` of a run that fails with its first failure


@quick_frozen
class RestartPolicy:
    """`max_retries` 0 means no limit for long-running replicas, and RUN_RETRIES for a run. NO_RETRIES is only for
    runs."""

    policy: RestartPolicyKind | None = None
    max_retries: int = 0
    backoff: Backoff = Backoff()
    keep_finished: Annotated[bool, Since(14)] = False


MANUAL: int = -1  # the pause of a canary step that lasts until it is promoted


@quick_frozen
class CanaryStep:
    """`weight`: percent of the replicas that are new. `pause_ms`: MANUAL waits for `rollout promote`."""

    weight: int = 0
    pause_ms: int = quantity("pause", key="pause")


@quick_frozen
class Canary:
    steps: tuple[CanaryStep, ...] = ()


@quick_frozen
class Rollout:
    strategy: RolloutStrategy | None = None
    max_surge: int = 0
    max_unavailable: int = 0
    min_available: int = 0
    min_ready_ms: int = quantity("duration", key="minReady")
    progress_deadline_ms: int = quantity("duration", key="progressDeadline")
    auto_rollback: bool = False
    canary: Canary | None = None
    restart_on_secret_change: Annotated[bool, Since(15)] = False
    on_delete: Annotated[bool, Since(17)] = False


AUTO: int = -1  # the `offline_grace_ms` that adapts to the node's reliability history


@quick_frozen
class Disruption:
    offline_grace_ms: int = quantity("grace", key="offlineGrace")
    on_reconnect: ReconnectRule | None = None
    lease_duration_ms: int = quantity("duration", key="leaseDuration")


@quick_frozen
class PreStop:
    """Describes the hook that runs before a replica stops. Exactly one field is set. It counts against the grace
    period."""

    exec: ExecProbe | None = None
    http: HttpProbe | None = None
    sleep_ms: int = quantity("duration", key="sleep")


@quick_frozen
class Termination:
    grace_period_ms: int = quantity("duration", key="gracePeriod")
    pre_stop: PreStop | None = None


@quick_frozen
class Schedule:
    """Specifies when a workload of type cron runs. `history`: finished runs that are kept."""

    cron: str = ""
    time_zone: str = ""
    concurrency: ConcurrencyPolicy | None = None
    missed: MissedRuns | None = None
    history: int = 0
    suspend: bool = False


@quick_frozen
class Completion:
    """Holds the settings of a job's or cron's run. An active deadline or TTL of 0 means none."""

    parallelism: int = 0
    completions: int = 0
    ttl_after_finished_ms: int = quantity("duration", key="ttlAfterFinished")
    active_deadline_ms: int = quantity("duration", key="activeDeadline")
    indexed: Annotated[bool, Since(18)] = False
    max_retries_per_index: Annotated[int | None, Since(18)] = None
    max_failed_indexes: Annotated[int | None, Since(18)] = None


@quick_frozen
class SecretReference:
    """Names a secret of the workload's namespace."""

    name: str = ""


@quick_frozen
class EgressRule:
    """Describes a network (CIDR) or host name, and its ports. Without ports, all ports and protocols are allowed."""

    cidr: str = ""
    ports: tuple[int, ...] = ()
    protocol: Protocol | None = None  # the protocol of the ports; None: TCP and UDP
    host: str = ""  # a name, or `*.NAME` for its subdomains; set either this or `cidr`


@quick_frozen
class Egress:
    """The destinations outside the fabric that replicas may connect to. Without rules, none is allowed."""

    allow: tuple[EgressRule, ...] = ()


class DependencyCondition(StrEnum):
    STARTED = "Started"
    READY = "Ready"
    COMPLETED = "Completed"


@quick_frozen
class Dependency:
    """Names a workload of the same namespace that a new generation waits for before its first replica starts."""

    workload: str = ""
    condition: DependencyCondition | None = None
    optional: bool = False


@quick_frozen
class Ordinals:
    """Gives replicas stable numbers and the names WORKLOAD-NUMBER. A replacement inherits its predecessor's number."""

    start: int = 0
    parallel: bool = False
    partition: int = 0


@quick_frozen
class HostAlias:
    ip: str = ""
    hostnames: tuple[str, ...] = ()


@quick_frozen
class DnsConfig:
    """Additions to the replica's /etc/resolv.conf."""

    nameservers: tuple[str, ...] = ()
    searches: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    replace: bool = False


@quick_frozen
class BucketUse:
    """Names the bucket for which a workload's replicas get an endpoint and an access key."""

    name: str = ""
    read_only: bool = False


@quick_frozen
class StepAttempt:
    """Describes the attempt of a workflow's step that a job runs. Only the workflow engine sets it."""

    run: int = 0
    token: int = 0
    attempt: int = 0
    key: str = ""
    has_input: bool = False
    bucket: str = ""
    prefix: str = ""
    verbatim: tuple[str, ...] = ()
    downloads: Annotated[bool, Since(17)] = False
    redact: Annotated[tuple[str, ...], Since(17)] = ()


@quick_frozen
class BatchCommand:
    """Describes the command that the warm containers of a batch step run for each item."""

    command: tuple[str, ...] = ()
    env: Mapping[str, str] = dataclasses.field(default_factory=dict)
    cpu_millis: int = quantity("cpu", key="cpu")
    memory_bytes: int = quantity("bytes", key="memory")
    slots: int = 0
    timeout_ms: int = quantity("duration", key="timeout")
    at_most_once: bool = False
    files: str = ""
    packages: Mapping[str, str] = dataclasses.field(default_factory=dict)
    programs: Annotated[Mapping[str, str], Since(19)] = dataclasses.field(default_factory=dict)
    directory: Annotated[str, Since(19)] = ""
    home: Annotated[str, Since(19)] = ""
    form: Annotated[str, Since(19)] = ""
    columns: Annotated[tuple[str, ...], Since(19)] = ()
    scratch_bytes: Annotated[int, Since(19)] = quantity("bytes", key="scratch")


@quick_frozen
class BatchWorker:
    """The batch step whose items a workload's replicas take. Only the workflow engine sets it."""

    workflow: str = ""
    version: int = 0
    step: str = ""
    each: BatchCommand = BatchCommand()


@recurring
@quick_frozen
class WorkloadSpec:
    type: WorkloadType | None = None
    replicas: int = 0
    priority: int = 0
    containers: tuple[Container, ...] = ()
    placement: Placement = Placement()
    restart_policy: RestartPolicy = RestartPolicy()
    rollout: Rollout = Rollout()
    disruption: Disruption = Disruption()
    termination: Termination = Termination()
    security_context: SecurityContext | None = None
    schedule: Schedule | None = None
    completion: Completion | None = None
    volumes: tuple[Volume, ...] = ()
    image_pull_secrets: tuple[SecretReference, ...] = ()
    egress: Egress | None = None  # None: anywhere
    shm_size_bytes: int = quantity("bytes", key="shmSize")  # 0: 64 MiB
    init_containers: Annotated[tuple[Container, ...], Since(14)] = ()
    ordinals: Annotated[Ordinals | None, Since(14)] = None
    depends_on: Annotated[tuple[Dependency, ...], Since(14)] = ()
    replica_labels: Annotated[Mapping[str, str], Since(14)] = dataclasses.field(default_factory=dict)
    replica_annotations: Annotated[Mapping[str, str], Since(14)] = dataclasses.field(default_factory=dict)
    hostname: Annotated[str, Since(14)] = ""
    subdomain: Annotated[str, Since(14)] = ""
    domainname: Annotated[str, Since(14)] = ""
    host_aliases: Annotated[tuple[HostAlias, ...], Since(14)] = ()
    dns: Annotated[DnsConfig | None, Since(14)] = None
    service_account: Annotated[str, Since(15)] = ""
    bucket: Annotated[BucketUse | None, Since(16)] = None
    step: Annotated[StepAttempt | None, Since(16)] = None
    share_process_namespace: Annotated[bool, Since(17)] = False
    batch: Annotated[BatchWorker | None, Since(18)] = None


def all_containers(spec: WorkloadSpec) -> tuple[Container, ...]:
    """Returns every container of a replica in the order of their start: the init containers, then the others."""
    return spec.init_containers + spec.containers if spec.init_containers else spec.containers


def containers_by_path(spec: WorkloadSpec) -> list[tuple[str, Container]]:
    """Returns `all_containers`, each with its path in the manifest, such as `spec.initContainers[0]`."""
    lists = (("initContainers", spec.init_containers), ("containers", spec.containers))
    return [
        (f"spec.{key}[{index}]", container) for key, containers in lists for index, container in enumerate(containers)
    ]


def running_containers(spec: WorkloadSpec) -> tuple[Container, ...]:
    """Returns the containers that run side by side once a replica is initialized: the sidecars, then the others."""
    return tuple(init for init in spec.init_containers if init.sidecar) + spec.containers


def secrets_of(container: Container) -> dict[str, SecretKeyReference]:
    """Returns the secret references in a container's environment, by the name of the variable."""
    found = {}
    for variable in container.env:
        if variable.value_from is not None and variable.value_from.secret_key_ref is not None:
            found[variable.name] = variable.value_from.secret_key_ref
    return found


@quick_frozen
class Metadata:
    name: str = ""
    namespace: str = ""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    annotations: Mapping[str, str] = dataclasses.field(default_factory=dict)
