"""Defines the built-in commands of the replicated log. A subsystem defines its own in its `state` modules (see
`subsystems`).

The proposer puts times, ids and random numbers into the command, because apply functions must be deterministic.
`fsm.log_entry` encodes commands, and a `CommandType` declares each one's apply function and log schema.
"""

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.core.model import (
    DeviceInfo,
    JobRun,
    JoinToken,
    NodeHeadroom,
    NodePresence,
    NodeReliability,
    NodeState,
    PlacementDecision,
    ReplicaStatus,
    RolloutAction,
    RolloutProgress,
    Severity,
    Taint,
    User,
    VolumeObservation,
)
from cloudless.core.policy import Admission
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.sleep import SleepPhase
from cloudless.core.spec import Metadata, WorkloadSpec

EXISTS: Final = -1  # the expected revision that accepts any existing resource


class Command:
    """Serves as the base of all commands. Each is frozen, and has the name and fields of its message in log.proto."""

    __slots__ = ()


@quick_frozen
class NoOp(Command):
    """Changes nothing. Begins a leader's term."""


@quick_frozen
class CreateToken(Command):
    """Creates a join token. Apply sets `uses`, `used_by`, `revoked` and `revision`."""

    token: JoinToken = JoinToken()


@quick_frozen
class RevokeToken(Command):
    token_id: str = ""


@quick_frozen
class EnrollNode(Command):
    """Counts one use of the token and admits the node, or refuses both."""

    token_id: str = ""
    node_id: str = ""
    public_key_sha256: str = ""
    certificate_serial: str = ""
    certificate_expires_at_ms: int = 0


@quick_frozen
class RenewCertificate(Command):
    """Records a new certificate for a known node, which authenticated with its previous one."""

    node_id: str = ""
    public_key_sha256: str = ""
    certificate_serial: str = ""
    certificate_expires_at_ms: int = 0


@quick_frozen
class UpdateNode(Command):
    """Changes a node's operator settings. None or empty leaves a field unchanged. Draining cordons; uncordoning ends a
    drain.

    A taint replaces any taint with the same key and effect; `remove_taints` names keys.
    """

    node_id: str = ""
    cordoned: bool | None = None
    draining: bool | None = None
    set_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    remove_labels: tuple[str, ...] = ()
    set_taints: tuple[Taint, ...] = ()
    remove_taints: tuple[str, ...] = ()


@quick_frozen
class RemoveNode(Command):
    """Removes a node. Refused while it has replicas, unless `force`, which removes them too. Refused while it holds
    volumes, unless `abandon_volumes`."""

    node_id: str = ""
    force: bool = False
    abandon_volumes: bool = False


@quick_frozen
class ReportNode(Command):
    """Records a node transition. A `state` or `device` of None leaves that field unchanged."""

    node_id: str = ""
    state: NodeState | None = None
    reason: str = ""
    device: DeviceInfo | None = None
    clock_skew_ms: int | None = None
    reliability: NodeReliability | None = None
    presence: NodePresence | None = None


@quick_frozen
class PutWorkload(Command):
    """Creates or replaces a workload; defaults are filled in. An `expected_revision` of 0 requires that it does not
    exist, and `EXISTS` requires that it exists at any revision.

    `admission`, here and below: the basis on which the policies admitted the command; None if there has never been a
    policy.
    """

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()
    expected_revision: int | None = None
    admission: Admission | None = None
    # By reference as written in the spec; see `image_digests.set_digests`.
    image_digests: Annotated[Mapping[str, str], Since(17)] = dataclasses.field(default_factory=dict)


@quick_frozen
class ScaleWorkload(Command):
    namespace: str = ""
    name: str = ""
    replicas: int = 0
    admission: Admission | None = None


@quick_frozen
class DeleteWorkload(Command):
    """Stops all replicas. The workload is removed with the last of them."""

    namespace: str = ""
    name: str = ""


@quick_frozen
class AmendGeneration(Command):
    """Replaces the spec of a generation, and stops the replicas that cannot run the new one. With a new generation
    instead, `rollout undo` could return to the incomplete spec."""

    namespace: str = ""
    name: str = ""
    expected_revision: int = 0
    generation: int = 0
    spec: WorkloadSpec = WorkloadSpec()
    stops: tuple[str, ...] = ()
    message: str = ""
    warning: bool = False


@quick_frozen
class RecordPlatforms(Command):
    """Sets the newest generation's `missing_platforms`, and stops replicas that wait for such an image."""

    namespace: str = ""
    name: str = ""
    generation: int = 0
    missing: Mapping[str, str] = dataclasses.field(default_factory=dict)
    stops: tuple[str, ...] = ()


@quick_frozen
class RestartWorkload(Command):
    """Replaces every replica according to the rollout strategy, without changing the spec."""

    namespace: str = ""
    name: str = ""
    admission: Admission | None = None


@quick_frozen
class StopWorkloads(Command):
    """Stops workloads or single containers; see `workloads.core.stops.stop_workloads`."""

    namespace: str = ""
    names: tuple[str, ...] = ()
    reason: str = ""
    grace_ms: int = 0
    containers: Annotated[tuple[str, ...], Since(18)] = ()  # WORKLOAD/CONTAINER


@quick_frozen
class PauseWorkloads(Command):
    """Freezes or thaws the replicas of workloads; see `workloads.core.stops.pause_workloads`."""

    namespace: str = ""
    names: tuple[str, ...] = ()
    resume: bool = False


@quick_frozen
class ChangeSleep(Command):
    """Changes the sleep phase of workloads; see `workloads.sleep.state`."""

    namespace: str = ""
    names: tuple[str, ...] = ()
    phase: SleepPhase | None = None
    decided_at_index: int = 0
    cause: str = ""
    obstacle: str = ""


@quick_frozen
class StartWorkloads(Command):
    """Starts workloads or single containers; see `workloads.core.stops.start_workloads`."""

    namespace: str = ""
    names: tuple[str, ...] = ()
    reason: str = ""
    rerun: bool = False
    restart: bool = False
    grace_ms: int = 0
    containers: Annotated[tuple[str, ...], Since(18)] = ()  # WORKLOAD/CONTAINER


@quick_frozen
class PlannedReplica:
    """Describes a new or pending replica and its placement. A placement without a node leaves the replica pending."""

    replica_id: str = ""
    generation: int = 0
    placement: PlacementDecision = PlacementDecision()
    attempt: int = 0
    run: int = 0
    shares_host_ports: bool = False  # shares them with its workload's other replicas, if the node supports that
    replaces: str = ""  # new replicas only: the id of the replica that it replaces
    ordinal: int | None = None  # of a new replica, or the index of a pending one


@quick_frozen
class PlannedStop:
    replica_id: str = ""
    reason: str = ""


@quick_frozen
class ApplyPlan(Command):
    """Applies the reconciler's decisions for one workload.

    Apply checks everything again: placements that still fit are committed, and the rest stay pending.

    - `planned_at_index`: the log index of the state that the plan is based on. No available replica is stopped if
      another one has become unavailable since. 0 skips that check.
    - `policies_revision`: the revision of the policies that allowed the placements. If they have changed since, nothing
      is placed.
    - `scheduled_until_ms`: the time up to which a cron's due runs are decided. It never decreases, and 0 leaves it
      unchanged. A negative value (schema 11) resets it to the absolute value, to undo the effect of a wrong clock.
    """

    namespace: str = ""
    workload: str = ""
    planned_at_index: int = 0
    replicas: tuple[PlannedReplica, ...] = ()
    stops: tuple[PlannedStop, ...] = ()
    lost: tuple[str, ...] = ()
    rollout: RolloutProgress | None = None
    runs: tuple[JobRun, ...] = ()
    scheduled_until_ms: int = 0
    preemptions: tuple[PlannedStop, ...] = ()
    roll_back: bool = False
    expired: bool = False
    policies_revision: int = 0


@quick_frozen
class ControlRollout(Command):
    """Applies a user's action to a rollout. For an undo, a `to_generation` of 0 means the previous generation."""

    namespace: str = ""
    name: str = ""
    action: RolloutAction | None = None
    to_generation: int = 0
    admission: Admission | None = None


@quick_frozen
class StartRun(Command):
    """Starts a run of a job or cron manually."""

    namespace: str = ""
    name: str = ""


@quick_frozen
class ReportedReplica:
    replica_id: str = ""
    status: ReplicaStatus = ReplicaStatus()
    gone: bool = False


@quick_frozen
class ReportReplicas(Command):
    """Records a node's status report for its replicas. The proposer has authenticated the node."""

    node_id: str = ""
    replicas: tuple[ReportedReplica, ...] = ()


@quick_frozen
class VolumeGrowth:
    """Holds a larger size for a volume that has no size of its own and is filling up."""

    namespace: str = ""
    name: str = ""
    size_bytes: int = 0


@quick_frozen
class ReportVolumes(Command):
    """Records a node's volume observations that differ from the records."""

    node_id: str = ""
    volumes: tuple[VolumeObservation, ...] = ()
    growth: tuple[VolumeGrowth, ...] = ()
    headroom: Annotated[NodeHeadroom | None, Since(18)] = None
    pressure_detail: Annotated[str, Since(18)] = ""


@quick_frozen
class PutUser(Command):
    """Creates a user or replaces its bindings."""

    user: User = User()


@quick_frozen
class RevokeUser(Command):
    name: str = ""


@quick_frozen
class EnrollCoordinator(Command):
    """Counts one use of the token and admits the coordinator, or refuses both.

    `log_schema` is the newest schema of entries that its software understands.
    """

    token_id: str = ""
    coordinator_id: str = ""
    public_key_sha256: str = ""
    certificate_serial: str = ""
    version: str = ""
    log_schema: int = 0


@quick_frozen
class AnnounceCoordinator(Command):
    """Records a coordinator's description of itself, sent at each start. Creates its record if there is none."""

    coordinator_id: str = ""
    version: str = ""
    log_schema: int = 0
    api_addresses: tuple[str, ...] = ()
    enroll_addresses: tuple[str, ...] = ()
    member_address: str = ""


@quick_frozen
class RemoveCoordinator(Command):
    """Marks a coordinator as removed. Its id is never reused."""

    coordinator_id: str = ""


@quick_frozen
class RecordEvent(Command):
    """Records an event from outside the log, such as a rejected member or a restore.

    `type` begins with `security.` or `cluster.`. The severity defaults to info.
    """

    type: str = ""
    severity: Severity | None = None
    resource: str = ""
    namespace: str = ""
    description: str = ""
    metadata: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class ReportNetwork(Command):
    """Records a node's overlay network report. A node without a subnet gets the lowest free one in `replicas`, the
    fabric's network. `subnet`: the operator's configured subnet. If that is not allowed, `subnet` is empty and
    `subnet_refused` gives the reason (schema 11). `held`: the subnets in which its replicas still have addresses."""

    node_id: str = ""
    replicas: str = ""
    subnet: str = ""
    held: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    relays: bool = False
    subnet_refused: str = ""
    host_networks: Annotated[tuple[str, ...], Since(18)] = ()  # as in `NodeNetwork`
