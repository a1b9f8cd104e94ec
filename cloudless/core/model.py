"""Defines the fabric's state as immutable domain objects: nodes, replicas, tokens, users and events.

The classes mirror `proto/cloudless/api/v1/types.proto` field for field. Times are milliseconds since the epoch, taken
from the log entry that caused the change. `revision` is the index of the log entry that last changed the object.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since, members_since
from cloudless.core.sleep import WorkloadSleep
from cloudless.core.spec import Metadata, Protocol, ResourceAmounts, TaintEffect, WorkloadSpec
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare


class DeviceClass(StrEnum):
    PHONE = "phone"
    LAPTOP = "laptop"
    DESKTOP = "desktop"
    SERVER = "server"
    GATEWAY = "gateway"
    VPS = "vps"


class NodeState(StrEnum):
    ENROLLING = "Enrolling"
    READY = "Ready"
    UNREACHABLE = "Unreachable"
    LOST = "Lost"


class ReplicaPhase(StrEnum):
    PENDING = "Pending"
    ASSIGNED = "Assigned"
    PREPARING = "Preparing"
    STARTING = "Starting"
    RUNNING = "Running"
    READY = "Ready"
    STOPPING = "Stopping"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    LOST = "Lost"


class WorkloadPhase(StrEnum):
    PENDING = "Pending"
    PROGRESSING = "Progressing"
    AVAILABLE = "Available"
    DEGRADED = "Degraded"
    FAILED = "Failed"
    TERMINATING = "Terminating"
    STOPPED = "Stopped"
    SLEEPING = "Sleeping"


class RolloutPhase(StrEnum):
    PROGRESSING = "Progressing"
    PAUSED = "Paused"
    AWAITING_PROMOTION = "AwaitingPromotion"
    COMPLETE = "Complete"
    FAILED = "Failed"
    ROLLED_BACK = "RolledBack"


class RolloutAction(StrEnum):
    PAUSE = "Pause"
    RESUME = "Resume"
    PROMOTE = "Promote"
    UNDO = "Undo"


class RunPhase(StrEnum):
    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    SKIPPED = "Skipped"


@members_since(17, "TASKS")
class Role(StrEnum):
    VIEWER = "viewer"
    OPERATOR = "operator"
    ADMIN = "admin"
    TASKS = "tasks"  # the lowest role: may answer the forms and approvals that name the user


class Severity(StrEnum):
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


@quick_frozen
class Taint:
    key: str = ""
    value: str = ""
    effect: TaintEffect | None = None


@quick_frozen
class Feature:
    name: str = ""
    available: bool = False
    detail: str = ""


@quick_frozen
class RuntimeInfo:
    name: str = ""
    version: str = ""
    available: bool = False
    detail: str = ""


@quick_frozen
class OwnerTerms:
    """Holds the owner's terms for a device. A percentage of 0 and empty `hours` are unset.

    `accepting`: the device accepts work now; if not, `not_accepting_reason` gives a CamelCase reason. `evicting`: it
    must run nothing now, so its replicas are moved away.
    """

    share_percent: int = 0
    hours: tuple[str, ...] = ()
    battery_floor_percent: int = 0
    battery_resume_percent: int = 0
    allow_metered: bool = False
    namespaces: tuple[str, ...] = ()
    accepting: bool = False
    not_accepting_reason: str = ""
    evicting: bool = False
    volume_bytes: int = 0  # disk space lent for persistent volumes
    host_paths: tuple[str, ...] = ()  # mountable paths, with their subtrees; the suffix :ro means read-only
    devices: tuple[str, ...] = ()  # device files and CDI names that workloads may use


@quick_frozen
class NodeGrant:
    """The host access that an app has on one node. Paths and devices are written as in an owner's lists."""

    node: str = ""
    host_paths: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    host_namespaces: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    sysctls: tuple[str, ...] = ()
    privileged: bool = False


@quick_frozen
class UpgradeResult:
    """Describes the result of an upgrade. `outcome` is Installed, Refused (nothing was changed) or RolledBack."""

    request_id: str = ""
    version: str = ""  # of the requested release; empty: its metadata was not authentic
    outcome: str = ""
    reason: str = ""
    message: str = ""
    retryable: bool = False  # the release is not known to be at fault


@quick_frozen
class ReleaseStatus:
    """The release that a machine runs, and whether the fabric can upgrade it."""

    version: str = ""  # of the last confirmed release; empty: it was not installed from a signed release
    serial: int = 0
    arch: str = ""
    root_id: str = ""  # identifies the pinned signing key
    unable_reason: str = ""  # empty: it accepts upgrades
    unable_message: str = ""
    installing: str = ""  # id of the request that is pending or on trial
    result: UpgradeResult | None = None


@quick_frozen
class CdiDevice:
    """Describes one GPU, or another device of the Container Device Interface."""

    name: str = ""
    aliases: tuple[str, ...] = ()  # the other CDI names that give access to it, also groups such as `all`
    files: tuple[str, ...] = ()  # the device files that no other device of its kind has
    model: str = ""
    memory_bytes: int = 0  # 0: not known


@quick_frozen
class GpuAllocation:
    """A device that the scheduler selected for a container, as its node described it then."""

    container: str = ""
    device: CdiDevice = CdiDevice()
    shared: bool = False


@quick_frozen
class DeviceInfo:
    device_class: DeviceClass | None = None
    arch: str = ""
    os: str = ""
    kernel: str = ""
    hostname: str = ""
    agent_version: str = ""
    capacity: ResourceAmounts = ResourceAmounts()
    iops_class: str = ""
    gpus: int = 0
    power_source: str = ""
    metered: bool = False
    runtimes: tuple[RuntimeInfo, ...] = ()
    features: tuple[Feature, ...] = ()
    addresses: tuple[str, ...] = ()
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)  # stated by the device; `Node.labels` win
    owner: OwnerTerms | None = None  # None: the agent does not support terms, and accepts all work
    spec_schema: int = 0  # log schema of the newest workload spec that the agent understands; 0: 13 or older
    release: Annotated[ReleaseStatus | None, Since(17)] = None  # None: the agent cannot be upgraded through the fabric
    cdi_devices: Annotated[tuple[CdiDevice, ...], Since(17)] = ()  # those that the owner lends

    def has_feature(self, name: str) -> bool:
        return any(feature.name == name and feature.available for feature in self.features)


@quick_frozen
class NodeUsage:
    cpu_millis: int = 0
    memory_bytes: int = 0
    storage_bytes: int = 0
    battery_percent: int = 0
    power_source: str = ""
    metered: bool = False
    rtt_us: int = 0
    pressure: tuple[str, ...] = ()  # memory, disk, battery
    sampled: bool = False  # the agent keeps samples for the usage history
    failing_log_pushes: tuple[str, ...] = ()  # loki, otlp
    volume_room_bytes: int | None = None  # what its disk can still spare for volumes; None: not known
    pressure_detail: str = ""  # what is short, and what uses it


@quick_frozen
class NodeHeadroom:
    """Holds a node's spare disk space and its resource pressure, as last recorded."""

    disk_bytes: int | None = None  # that it can still spare for volumes, roughly; None: not known
    pressure: tuple[str, ...] = ()  # memory, disk


@quick_frozen
class NodeReliability:
    """Holds a node's reliability as recorded in the log. The weight of an observation halves every week."""

    available_permille: int = 0
    losses_milli: int = 0
    failed_starts_milli: int = 0
    updated_at_ms: int = 0
    first_ready_at_ms: int = 0
    # A short absence is a silence that ended within a minute. The count and the maximum halve every day.
    short_absences_milli: int = 0
    short_absence_ms: int = 0
    absent_since_ms: int = 0  # start of the latest absence that ended before the node was lost; 0: none


@quick_frozen
class NodePresence:
    """Records when a node is usually online: 168 hours of the week in UTC, Monday 0 h first; empty if unknown."""

    online_permille: tuple[int, ...] = ()
    updated_at_ms: int = 0


@quick_frozen
class NodeNetwork:
    """Holds a node's overlay network settings. New replicas get their addresses from the first of `subnets`.
    `endpoints` are `address:port` (UDP) in the order to try; empty if the node is not in the overlay. `refused`: why
    the subnet that its operator configured is not used. `relays`: it relays between nodes that have no direct path."""

    subnets: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    refused: str = ""
    relays: bool = False
    host_networks: Annotated[tuple[str, ...], Since(18)] = ()  # of its host, within the fabric's; subnets avoid them


@quick_frozen
class Node:
    id: str = ""
    region: str = ""
    zone: str = ""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    taints: tuple[Taint, ...] = ()
    cordoned: bool = False
    draining: bool = False
    state: NodeState | None = None
    state_reason: str = ""
    state_since_ms: int = 0
    device: DeviceInfo = DeviceInfo()
    public_key_sha256: str = ""
    certificate_serial: str = ""
    certificate_expires_at_ms: int = 0
    enrolled_at_ms: int = 0
    revision: int = 0
    token_id: str = ""
    reliability: NodeReliability | None = None  # None: nothing is known yet
    presence: NodePresence | None = None
    clock_skew_ms: int = 0
    network: NodeNetwork | None = None  # None: the node has not asked to join the overlay
    headroom: Annotated[NodeHeadroom | None, Since(18)] = None


@quick_frozen
class ScoreTerm:
    name: str = ""
    value: float = 0.0
    weight: float = 0.0


@quick_frozen
class CandidateScore:
    node_id: str = ""
    total: float = 0.0
    terms: tuple[ScoreTerm, ...] = ()


@quick_frozen
class FilterRejection:
    filter: str = ""
    reason: str = ""
    node_ids: tuple[str, ...] = ()
    node_count: int = 0


@quick_frozen
class PlacementDecision:
    node_id: str = ""
    candidates: tuple[CandidateScore, ...] = ()
    rejections: tuple[FilterRejection, ...] = ()
    nodes_considered: int = 0
    decided_at_ms: int = 0
    summary: str = ""
    gpus: Annotated[tuple[GpuAllocation, ...], Since(17)] = ()  # on the chosen node


@quick_frozen
class ContainerStatus:
    name: str = ""
    state: str = ""
    reason: str = ""
    exit_code: int = 0
    restart_count: int = 0
    started_at_ms: int = 0
    finished_at_ms: int = 0
    ready: bool = False
    image_digest: str = ""
    last_reason: str = ""
    last_exit_code: int = 0
    message: str = ""  # details of `reason`
    retry_at_ms: int = 0  # waiting: the next start, by the node's clock; 0: unknown, or immediately
    requested_volumes: Annotated[tuple[str, ...], Since(17)] = ()  # waiting: see `image_volumes`
    tag_digest: Annotated[str, Since(17)] = ""  # what its tag resolved to, for all platforms; empty if imported
    image_port: Annotated[int, Since(17)] = 0  # see `image_port`
    wrote_files: Annotated[bool, Since(20)] = False  # not running: it has left files that are in no persistent volume
    has_image_volumes: Annotated[bool, Since(20)] = False  # a VOLUME of its image is a directory of the replica


@quick_frozen
class PortBinding:
    name: str = ""
    container_port: int = 0
    host_port: int = 0
    protocol: Protocol | None = None


@quick_frozen
class ReplicaStatus:
    phase: ReplicaPhase | None = None
    reason: str = ""
    message: str = ""
    address: str = ""
    containers: tuple[ContainerStatus, ...] = ()
    ports: tuple[PortBinding, ...] = ()
    runtime: str = ""
    since_ms: int = 0
    restart_count: int = 0


@quick_frozen
class VolumeAttachment:
    """A persistent volume that an assigned replica may write, for as long as `epoch` is the newest on its node.
    `name` is that of the workload's volume, and `volume` that of the Volume resource."""

    name: str = ""
    volume: str = ""
    uid: str = ""
    epoch: int = 0


@quick_frozen
class Replica:
    id: str = ""
    workload: str = ""
    namespace: str = ""
    generation: int = 0
    node_id: str = ""
    stopping: bool = False
    stop_reason: str = ""
    status: ReplicaStatus = ReplicaStatus()
    placement: PlacementDecision = PlacementDecision()
    fragment: ResourceAmounts = ResourceAmounts()
    created_at_ms: int = 0
    assigned_at_ms: int = 0
    revision: int = 0
    phase_since_ms: int = 0
    attempt: int = 0
    run: int = 0  # the run number, for a job or cron
    replaces: str = ""  # the id of the replica that this one replaced in a move; it may no longer exist
    ordinal: int | None = None  # the replica's stable number if its workload has ordinals, or its index in a run
    volumes: tuple[VolumeAttachment, ...] = ()  # each with the epoch that began when the replica was placed
    finished: bool = False  # the replica exited, and `restartPolicy.keepFinished` keeps its status and logs
    files_id: Annotated[str, Since(20)] = ""  # the `KeptFiles.id` that it continues with; empty: its files are new
    paused: Annotated[bool, Since(20)] = False  # a user has frozen its processes


@quick_frozen
class RolloutProgress:
    """Holds the rollout progress of the newest generation. `stable_generation`: the newest completed one; 0: none.
    `step` is the canary step, from 0; `step_since_ms` is 0 until the step's weight is reached."""

    generation: int = 0
    stable_generation: int = 0
    phase: RolloutPhase | None = None
    started_at_ms: int = 0
    progressed_at_ms: int = 0
    step: int = 0
    step_since_ms: int = 0
    paused: bool = False
    promoted: bool = False
    message: str = ""
    available: int = 0  # the peak number of this generation's available replicas
    moves_failed: int = 0  # consecutive failed moves to a better node
    move_failed_at_ms: int = 0  # when the last failed move ended; 0: none
    reason: Annotated[str, Since(18)] = ""  # why it waits: Dependency, OnDelete or Preparing


@quick_frozen
class Preparation:
    """Tracks the image pulls and snapshots that precede a rollout. Until they have ended, no replica is replaced."""

    id: int = 0  # the log index at which it began; the workloads of one revision of an app share it
    step: str = ""  # Pulling, then Snapshotting, or Waiting if only its siblings have new images
    since_ms: int = 0  # when the step began
    previous: int = 0  # the generation that ran before; 0: the workload is new
    serves: bool = False  # that generation keeps running meanwhile
    restarts_dependents: bool = False  # when it ends
    reason: str = ""  # why the generation cannot start; empty while nothing is known against it
    message: str = ""
    volumes: tuple[str, ...] = ()  # not empty: only these get a snapshot, because uploaded files in them are replaced


@quick_frozen
class IndexFailures:
    index: int = 0
    failures: int = 0


@quick_frozen
class JobRun:
    """Describes one run of a workload of type job or cron. `reason` (CamelCase) is set unless it simply succeeded."""

    number: int = 0
    generation: int = 0
    scheduled_at_ms: int = 0
    started_at_ms: int = 0
    finished_at_ms: int = 0
    phase: RunPhase | None = None
    succeeded: int = 0
    failed: int = 0
    reason: str = ""
    manual: bool = False
    failed_on: Annotated[tuple[str, ...], Since(18)] = ()  # the node of each failure, until that node has a success
    # Only with an `activeDeadline`, which does not count the time in which all replicas are frozen or asleep.
    suspended_at_ms: Annotated[int, Since(18)] = 0  # 0: they are not now
    suspended_ms: Annotated[int, Since(18)] = 0  # the length of earlier suspensions
    completed_indexes: Annotated[str, Since(18)] = ""  # of an indexed run, such as 0,2-4
    failed_indexes: Annotated[str, Since(18)] = ""  # those that exceeded `maxRetriesPerIndex`
    index_failures: Annotated[tuple[IndexFailures, ...], Since(18)] = ()  # with that limit, of unfinished indexes


@quick_frozen
class WorkloadStatus:
    phase: WorkloadPhase | None = None
    desired: int = 0
    ready: int = 0
    running: int = 0
    pending: int = 0
    updated: int = 0
    message: str = ""
    completed: int = 0  # finished replicas of the current generation that exited with 0
    failed: int = 0  # finished replicas of the current generation that failed
    exit_code: int = 0  # the exit code of the first failed replica; 0: none, as after a failed start
    reason: str = ""  # why a replica keeps failing, such as CrashLoopBackOff; empty if none fails


@quick_frozen
class StoppedContainer:
    """A container that a user has stopped, while the others of its replicas run."""

    name: str = ""
    grace_ms: int = 0  # 0: the grace period of the spec


@quick_frozen
class Workload:
    """A workload as the API shows it; `status` is computed when read."""

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()
    generation: int = 0
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    deleting: bool = False
    status: WorkloadStatus = WorkloadStatus()
    rollout: RolloutProgress | None = None
    runs: tuple[JobRun, ...] = ()
    next_run_at_ms: int = 0
    stopped_by: tuple[str, ...] = ()
    image_digests: Mapping[str, str] = dataclasses.field(default_factory=dict)
    preparation: Preparation | None = None
    warning: str = ""
    stopped_containers: tuple[StoppedContainer, ...] = ()


@quick_frozen
class WorkloadRevision:
    generation: int = 0
    spec: WorkloadSpec = WorkloadSpec()
    created_at_ms: int = 0
    change_cause: str = ""
    completed_at_ms: int = 0  # when its rollout first completed; 0: never, or before this was recorded
    image_digests: Annotated[Mapping[str, str], Since(17)] = dataclasses.field(default_factory=dict)  # by tag
    failure: Annotated[str, Since(18)] = ""  # why it did not work when it was replaced
    warning: Annotated[str, Since(18)] = ""  # from its preparation
    # For each platform that it cannot run on, an image that lacks it.
    missing_platforms: Annotated[Mapping[str, str], Since(18)] = dataclasses.field(default_factory=dict)
    platforms_checked: Annotated[bool, Since(18)] = False  # nodes were asked for those, or have reported one


@quick_frozen
class KeptFiles:
    """Describes the files that a removed replica's containers have left on a node, for its successor."""

    id: str = ""  # the id of the first replica that had them
    node_id: str = ""
    generation: int = 0
    ordinal: int | None = None
    written: bool = False  # some are outside the temporary directories, so the successor waits for that node
    has_image_volumes: bool = False


@quick_frozen
class WorkloadRecord:
    """A workload as the replicated state stores it. `history` is oldest first and holds every generation that a replica
    still runs. `runs` are oldest first; a cron's due runs have been decided up to `scheduled_until_ms`, and `last_run`
    is the highest run number so far."""

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()
    generation: int = 0
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    deleting: bool = False
    history: tuple[WorkloadRevision, ...] = ()
    rollout: RolloutProgress | None = None  # None: written by a version without rollouts
    runs: tuple[JobRun, ...] = ()
    scheduled_until_ms: int = 0
    last_run: int = 0
    stopped_by: Annotated[tuple[str, ...], Since(17)] = ()  # the reasons for which it is stopped, sorted
    stop_grace_ms: Annotated[int, Since(17)] = 0  # for the replicas of its latest stop; 0: that of their spec
    sleep: Annotated[WorkloadSleep | None, Since(17)] = None  # None: it never sleeps
    preparation: Annotated[Preparation | None, Since(18)] = None  # None: the newest generation may start
    stopped_containers: Annotated[tuple[StoppedContainer, ...], Since(18)] = ()  # by name
    regains_spread: Annotated[bool, Since(18)] = False  # False also for a spread that is older than this field
    kept_files: Annotated[tuple[KeptFiles, ...], Since(20)] = ()  # at most one for each replica that it lacks


@quick_frozen
class CredentialUse:
    """Describes one link in the lineage of a credential: the use of another one to make it, or to make its ancestor."""

    id: str = ""
    actor: str = ""
    at_ms: int = 0


@quick_frozen
class JoinToken:
    id: str = ""
    node_pattern: str = ""
    region: str = ""
    zone: str = ""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    max_uses: int = 0
    uses: int = 0
    created_at_ms: int = 0
    expires_at_ms: int = 0
    revoked: bool = False
    created_by: str = ""
    used_by: tuple[str, ...] = ()
    revision: int = 0
    coordinator_id: str = ""  # if set, the token admits this coordinator and no node
    made_with: Annotated[tuple[CredentialUse, ...], Since(18)] = ()


@quick_frozen
class Coordinator:
    """Holds the replicated record of a control plane member. The consensus engine decides which members vote."""

    id: str = ""
    version: str = ""
    schema: int = 0  # newest schema of log entries that it understands
    api_addresses: tuple[str, ...] = ()
    enroll_addresses: tuple[str, ...] = ()
    member_address: str = ""
    public_key_sha256: str = ""  # the hash of its join key; empty for the first member
    certificate_serial: str = ""
    joined_at_ms: int = 0
    removed: bool = False  # its id is never used again
    revision: int = 0


@quick_frozen
class RoleBinding:
    role: Role | None = None
    namespace: str = ""


@quick_frozen
class User:
    name: str = ""
    bindings: tuple[RoleBinding, ...] = ()
    created_at_ms: int = 0
    revoked: bool = False
    revision: int = 0
    invited_by: Annotated[str, Since(18)] = ""  # such a user may have no certificate
    revoked_credentials: Annotated[tuple[str, ...], Since(18)] = ()  # their ids, oldest first
    # A certificate that was issued earlier works only if its key is recorded.
    unrecorded_since_ms: Annotated[int, Since(18)] = 0


@quick_frozen
class Event:
    index: int = 0
    sequence: int = 0
    type: str = ""
    severity: Severity | None = None
    time_ms: int = 0
    request_id: str = ""
    actor: str = ""
    resource: str = ""
    namespace: str = ""
    description: str = ""
    metadata: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class SignatureDemand:
    """Requires that one of the keys has signed an image or module before it starts. The node verifies this."""

    reference: str = ""  # as the spec names it
    keys: tuple[str, ...] = ()  # PEM public keys; a signature by any one suffices
    policy: str = ""  # the rule that requires the signature, for messages: `policy signed, rule ours`


@quick_frozen
class AssignedVolume:
    """Describes a persistent volume that a node holds. A volume that is not listed is kept: only `deleted` removes
    one."""

    uid: str = ""
    namespace: str = ""
    name: str = ""
    size_bytes: int = 0
    epoch: int = 0
    create: bool = False  # the node may create the volume if it is missing; no replica may use it yet
    deleted: bool = False
    restoring: bool = False  # it is being filled from a snapshot, and no replica may use it yet
    importing: bool = False  # with `create`: replicas wait from the beginning until an import has ended
    thin: bool = False  # it belongs in the node's pool, and `size_bytes` is no limit
    directory: VolumeDirectory | None = None
    share: VolumeShare | None = None
    disk: str = ""  # not empty: it is created below this directory
    watched: bool = False  # its observation has a fingerprint while it is idle
    accepted_index: int = 0  # a user has accepted files that are older than this generation


class VolumePresence(StrEnum):
    PRESENT = "Present"  # on the node's disk, whether assigned or not
    FAILED = "Failed"  # could not be created, opened or deleted
    MISSING = "Missing"  # assigned without `create`, and not on the disk
    DELETED = "Deleted"  # assigned as `deleted`, and not on the disk


@quick_frozen
class VolumeObservation:
    uid: str = ""
    namespace: str = ""
    name: str = ""
    presence: VolumePresence | None = None
    size_bytes: int = 0
    used_bytes: int = 0  # including the file system's overhead: at `size_bytes` it is full
    epoch: int = 0  # the newest epoch that the node has seen
    message: str = ""  # the latest error
    thin: Annotated[bool, Since(17)] = False  # it is in the node's pool, and `size_bytes` follows its use
    broken: Annotated[bool, Since(18)] = False  # its file system has failed, also for the replicas that have it open
    fingerprint: Annotated[int, Since(18)] = 0  # of a `watched` volume's files, if none has changed lately
    unapplied_files: Annotated[tuple[str, ...], Since(19)] = ()  # the source and the app have both changed them
    left_files: Annotated[tuple[str, ...], Since(19)] = ()  # they have left the source, and stay in the volume


@quick_frozen
class ConfigMapData:
    """Holds the contents of a config map that an assigned replica uses. Values of `binary_data` are base64."""

    name: str = ""
    data: Mapping[str, str] = dataclasses.field(default_factory=dict)
    binary_data: Mapping[str, str] = dataclasses.field(default_factory=dict)
    immutable: bool = False


@quick_frozen
class Assignment:
    """Describes one replica for a node to run, with everything needed to start it."""

    replica_id: str = ""
    workload: str = ""
    namespace: str = ""
    generation: int = 0
    spec: WorkloadSpec = WorkloadSpec()
    stopping: bool = False
    stop_reason: str = ""
    signatures: tuple[SignatureDemand, ...] = ()
    name: str = ""  # WORKLOAD-ORDINAL if the replica has an ordinal; empty: the name is the replica's id
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)  # for the downward API, and BATCH_LABEL
    volumes: tuple[VolumeAttachment, ...] = ()  # one for each persistent volume of the spec
    config_maps: tuple[ConfigMapData, ...] = ()  # the spec's config maps that exist
    host_grant: NodeGrant | None = None  # an admin's grant on this node that has all the host access of the spec
    granted_paths: tuple[str, ...] = ()  # with `host_grant`: the host paths of all grants on this node
    more_capabilities: tuple[str, ...] = ()  # default capabilities beyond those of every container
    unsandboxed: bool = False  # a policy allows proot; set only on a node that has that runtime
    image_digests: Mapping[str, str] = dataclasses.field(default_factory=dict)  # the generation's, by tag
    gpus: tuple[GpuAllocation, ...] = ()
    stopped_containers: tuple[StoppedContainer, ...] = ()
    fails_over: bool = False  # one of its volumes gets another writer after its lease
    keeps_layers: bool = False  # a container that starts again has the files that it wrote
    files_id: str = ""  # names its files, which may outlast it (`KeptFiles`); empty: they are deleted with it
    requests_volumes: bool = False  # see `image_volumes`
    paused: bool = False
