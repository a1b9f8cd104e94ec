"""The built-in commands of the replicated log. A resource kind defines its own in `resources.<kind>.state`.

The proposer puts times, ids and random numbers into the command, because apply functions must be deterministic.
`fsm.log_entry` encodes commands, and a `CommandType` declares each one's apply function and log schema.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.core.model import (
    DeviceInfo,
    JobRun,
    JoinToken,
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
from cloudless.core.spec import Metadata, WorkloadSpec

EXISTS: Final = -1  # as an expected revision


class Command:
    """The base class of all commands. Each is frozen, and has the name and fields of its message in log.proto."""

    __slots__ = ()


@quick_frozen
class NoOp(Command):
    """Changes nothing. Begins a leader's term."""


@quick_frozen
class CreateToken(Command):
    """Admits as many nodes as the token says. `uses`, `used_by`, `revoked` and `revision` are the log's own."""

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
    """A certificate was signed for a known node, which proved who it is with the one that it had."""

    node_id: str = ""
    public_key_sha256: str = ""
    certificate_serial: str = ""
    certificate_expires_at_ms: int = 0


@quick_frozen
class UpdateNode(Command):
    """Operator's settings of a node. None and empty mean: as it is. Draining cordons; uncordoning ends a drain.

    A taint replaces the one of the same key and effect; `remove_taints` names keys.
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
    """Forgets a node. Refused while replicas are assigned to it, unless `force`, which forgets them too, and while
    it holds volumes, unless `abandon_volumes`."""

    node_id: str = ""
    force: bool = False
    abandon_volumes: bool = False


@quick_frozen
class ReportNode(Command):
    """A transition of a node. A state of None and a device of None mean: as it is."""

    node_id: str = ""
    state: NodeState | None = None
    reason: str = ""
    device: DeviceInfo | None = None
    clock_skew_ms: int | None = None
    reliability: NodeReliability | None = None
    presence: NodePresence | None = None


@quick_frozen
class PutWorkload(Command):
    """Creates or replaces a workload; defaults are filled in. `expected_revision` of 0: it must not exist; `EXISTS`: it
    must, at whatever revision.

    `admission`, here and below: what the policies let it pass on; None where there has never been one.
    """

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()
    expected_revision: int | None = None
    admission: Admission | None = None


@quick_frozen
class ScaleWorkload(Command):
    namespace: str = ""
    name: str = ""
    replicas: int = 0
    admission: Admission | None = None


@quick_frozen
class DeleteWorkload(Command):
    """Stops all replicas; the workload is gone when the last of them is."""

    namespace: str = ""
    name: str = ""


@quick_frozen
class AmendGeneration(Command):
    """Replaces the spec of a generation, and stops the replicas that cannot run the new one. A new generation would
    leave the incomplete one for `rollout undo` to return to."""

    namespace: str = ""
    name: str = ""
    expected_revision: int = 0
    generation: int = 0
    spec: WorkloadSpec = WorkloadSpec()
    stops: tuple[str, ...] = ()
    message: str = ""
    warning: bool = False


@quick_frozen
class RestartWorkload(Command):
    """Replaces every replica, by the rollout's rule, without a change of the spec."""

    namespace: str = ""
    name: str = ""
    admission: Admission | None = None


@quick_frozen
class PlannedReplica:
    """A new replica or a pending one, and where it goes. A placement without a node leaves it pending."""

    replica_id: str = ""
    generation: int = 0
    placement: PlacementDecision = PlacementDecision()
    attempt: int = 0
    run: int = 0
    shares_host_ports: bool = False  # with others of its workload, on a node that can
    replaces: str = ""  # of a new one: the id of the replica whose place it takes
    ordinal: int | None = None  # of a new one


@quick_frozen
class PlannedStop:
    replica_id: str = ""
    reason: str = ""


@quick_frozen
class ApplyPlan(Command):
    """What the reconcile loop decided for one workload.

    Everything is checked again when it is applied: what still fits is committed, the rest stays pending.
    `planned_at_index` is the log index of the snapshot that the plan was made on; with it, no available replica
    is stopped when another one ceased to be available since. 0 leaves that check out. `policies_revision` is that of
    the policies which let the placements through: where they have changed since, nothing is placed. Due runs of a cron
    are decided up to `scheduled_until_ms`, which never falls; 0: as it is. Negative (schema 11): they are decided up to
    its amount, whatever was said before, because a wrong clock said it.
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
    """What people say to a rollout. `to_generation` of an undo: 0 is the one before the present one."""

    namespace: str = ""
    name: str = ""
    action: RolloutAction | None = None
    to_generation: int = 0
    admission: Admission | None = None


@quick_frozen
class StartRun(Command):
    """A run of a job or cron by hand."""

    namespace: str = ""
    name: str = ""


@quick_frozen
class ReportedReplica:
    replica_id: str = ""
    status: ReplicaStatus = ReplicaStatus()
    gone: bool = False


@quick_frozen
class ReportReplicas(Command):
    """What a node says of its replicas. The proposer has checked that it is that node."""

    node_id: str = ""
    replicas: tuple[ReportedReplica, ...] = ()


@quick_frozen
class VolumeGrowth:
    """A larger size for a volume that has no size of its own and is filling up."""

    namespace: str = ""
    name: str = ""
    size_bytes: int = 0


@quick_frozen
class ReportVolumes(Command):
    """What a node reports of its volumes, where that differs from the records."""

    node_id: str = ""
    volumes: tuple[VolumeObservation, ...] = ()
    growth: tuple[VolumeGrowth, ...] = ()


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
    """What a running coordinator says of itself, at each start. Creates its record where there is none."""

    coordinator_id: str = ""
    version: str = ""
    log_schema: int = 0
    api_addresses: tuple[str, ...] = ()
    enroll_addresses: tuple[str, ...] = ()
    member_address: str = ""


@quick_frozen
class RemoveCoordinator(Command):
    """It is no member any more; its id is never used again."""

    coordinator_id: str = ""


@quick_frozen
class RecordEvent(Command):
    """Something that happened outside the log and belongs into the event stream: a refused member, a restore.

    `type` begins with `security.` or `cluster.`. No severity stands for info.
    """

    type: str = ""
    severity: Severity | None = None
    resource: str = ""
    namespace: str = ""
    description: str = ""
    metadata: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class ReportNetwork(Command):
    """What a node says of its place in the overlay network. A node without a subnet gets the lowest free one of
    `replicas`, the fabric's network. `subnet`: what its operator has set; where that is out of the
    question it is empty, and `subnet_refused` says why (schema 11). `held`: where its replicas still have addresses."""

    node_id: str = ""
    replicas: str = ""
    subnet: str = ""
    held: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    relays: bool = False
    subnet_refused: str = ""
