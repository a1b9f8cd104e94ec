"""Defines log schema versions, and the `CommandType.needs` functions that return the schema a built-in command needs.

A log schema is a version of the entry format. Each entry carries the oldest schema that can represent it, so members of
different versions agree on which entries they understand. `versions` keeps a command out of the log until every member
supports its schema. From schema 17 on, field declarations determine the schema (`cloudless.core.since`).
"""

from typing import Final

from cloudless.coordinator.core.commands import (
    EXISTS,
    AnnounceCoordinator,
    ApplyPlan,
    ControlRollout,
    CreateToken,
    EnrollCoordinator,
    PutWorkload,
    RemoveCoordinator,
    RemoveNode,
    ReportNetwork,
    ReportNode,
    RestartWorkload,
    ScaleWorkload,
)
from cloudless.core.model import DeviceInfo
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import AUTO, NO_RETRIES, RolloutStrategy, SecurityContext, WorkloadSpec, WorkloadType
from cloudless.core.spec_schema import spec_schema_of

SCHEMA: Final = 19  # the newest schema that this software understands
DEVICE_RELEASE_SCHEMA: Final = 17  # devices that report their release
DEVICE_SHARE_SCHEMA: Final = 14  # devices that report their spec schema, or lend disk space, paths or devices
AUTO_GRACE_SCHEMA: Final = 13  # workloads with `offlineGrace: auto`, and the absences of nodes
REPEATS_SCHEMA: Final = 12  # entries that carry the earliest possible index of an earlier attempt
EXISTS_SCHEMA: Final = 12  # puts that require the workload to exist
SET_BACK_SCHEMA: Final = 11  # plans that reset `scheduled_until_ms` to an earlier time
# From this schema on, apply keeps the results and version of runs. Entries carry no flag for this, so members go by the
# schemas that all coordinators have announced in the log (`versions.keep_runs`).
KEPT_RUNS_SCHEMA: Final = 11
# As for KEPT_RUNS_SCHEMA. Apply accepts plans that reset run times written by a wrong clock.
CORRECTED_TIMES_SCHEMA: Final = 12
# As for KEPT_RUNS_SCHEMA. Apply stops no ready replica if the plan counted on replicas that have since been lost with
# their device or its capacity.
RECOUNTED_SCHEMA: Final = 12

# As for KEPT_RUNS_SCHEMA. Apply writes the reworded texts of some events and refusals (`versions.reworded`).
REWORDED_SCHEMA: Final = 17
# As for KEPT_RUNS_SCHEMA. Apply prepares new generations, and remembers which revisions have failed.
REVISIONS_SCHEMA: Final = 18
OUTCOMES_SCHEMA: Final = 19  # revisions that watch their routes, and commits with their effects

# The commands that form a cluster. Every member of a cluster supports them, because a schema 1 coordinator always runs
# alone. `versions` relies on these commands, so it never blocks them.
FOUNDATION: Final = frozenset({CreateToken, EnrollCoordinator, AnnounceCoordinator, RemoveCoordinator})


def _workload_schema(spec: WorkloadSpec) -> int:
    if schema := spec_schema_of(spec):
        return schema
    if _uses_schema_13(spec):
        return 13
    if spec.restart_policy.max_retries == NO_RETRIES:
        return 11
    if any(variable.value_from for container in spec.containers for variable in container.env):
        return 10
    if any(volume.config or volume.secret for volume in spec.volumes):
        return 9
    if spec.egress is not None:
        return 8
    if _uses_schema_5(spec):
        return 5
    if _uses_schema_4(spec):
        return 4
    return 3 if _uses_schema_3(spec) else 1


_schema_of_workload: Final = remembered(_workload_schema)


def of_plan(plan: ApplyPlan) -> int:
    if any(planned.ordinal is not None for planned in plan.replicas):
        return 14
    if plan.scheduled_until_ms < 0:
        return SET_BACK_SCHEMA
    if plan.policies_revision:
        return 4
    return 3 if plan.rollout or plan.runs or plan.preemptions or _plan_uses_schema_3(plan) else 1


def of_node_removal(command: RemoveNode) -> int:
    return 14 if command.abandon_volumes else 1


def of_network_report(command: ReportNetwork) -> int:
    if command.subnet_refused:
        return 11
    return 9 if command.relays else 1


def device_for_schema_13(device: DeviceInfo) -> DeviceInfo:
    """Returns the device's description without the fields that schema 13 would lose."""
    owner = device.owner and replace(device.owner, volume_bytes=0, host_paths=(), devices=())
    return replace(device, owner=owner, spec_schema=0)


def of_node_report(report: ReportNode) -> int:
    if report.device is not None and report.device != device_for_schema_13(report.device):
        return DEVICE_SHARE_SCHEMA
    record = report.reliability
    if record is not None and (record.absent_since_ms or record.short_absences_milli or record.short_absence_ms):
        return AUTO_GRACE_SCHEMA
    return 3 if _report_uses_schema_3(report) else 1


def of_admission(command: PutWorkload | ScaleWorkload | RestartWorkload | ControlRollout) -> int:
    return 4 if command.admission else 1


def of_workload(command: PutWorkload) -> int:
    schema = _schema_of_workload(command.spec)
    least = EXISTS_SCHEMA if command.expected_revision == EXISTS else 4 if command.admission else 0
    return schema if schema > least else least


def of_token(command: CreateToken) -> int:
    return 2 if command.token.coordinator_id else 1  # schema 1 would mistake it for a node's token


def _uses_schema_3(spec: WorkloadSpec) -> bool:
    """Returns whether the spec has a part that schema 2 would lose."""
    placement, rollout = spec.placement, spec.rollout
    return bool(
        spec.type in (WorkloadType.JOB, WorkloadType.CRON)
        or spec.schedule
        or spec.completion
        or spec.termination.pre_stop
        or rollout.canary
        or rollout.strategy in (RolloutStrategy.CANARY, RolloutStrategy.BLUE_GREEN)
        or placement.affinity
        or (placement.anti_affinity and any(term.match_labels or term.weight for term in placement.anti_affinity))
        or (placement.spread and any(term.required for term in placement.spread))
    )


def _uses_schema_13(spec: WorkloadSpec) -> bool:
    """Returns whether the spec has a part that schema 12 would lose or misread."""
    return bool(
        spec.disruption.offline_grace_ms == AUTO
        or spec.shm_size_bytes
        or spec.placement.require_limits
        or any(container.init for container in spec.containers)
        or any(volume.ephemeral is not None and volume.ephemeral.from_image for volume in spec.volumes)
    )


def _uses_schema_5(spec: WorkloadSpec) -> bool:
    """Returns whether the spec has a part that schema 4 would lose."""
    contexts = (spec.security_context, *(container.security_context for container in spec.containers))
    return bool(spec.image_pull_secrets) or any(own is not None and own.host_users is not None for own in contexts)


def _uses_schema_4(spec: WorkloadSpec) -> bool:
    """Returns whether the spec has a part that schema 3 would lose."""
    contexts = (spec.security_context, *(container.security_context for container in spec.containers))
    return bool(
        spec.volumes
        or any(
            container.image_pull_policy or container.module or container.volume_mounts for container in spec.containers
        )
        or any(context is not None and _context_uses_schema_4(context) for context in contexts)
    )


def _context_uses_schema_4(context: SecurityContext) -> bool:
    profiles = (context.seccomp_profile, context.app_armor_profile)
    return bool(
        context.host_pid is not None
        or context.host_ipc is not None
        or context.se_linux_options is not None
        or context.sysctls
        or any(profile is not None and profile.path for profile in profiles)
    )


def _report_uses_schema_3(report: ReportNode) -> bool:
    """Returns whether the report has clock skew, reliability, presence or owner terms."""
    told = report.clock_skew_ms is not None or report.reliability or report.presence
    return bool(told or (report.device and report.device.owner))


def _plan_uses_schema_3(plan: ApplyPlan) -> bool:
    return bool(
        plan.scheduled_until_ms
        or plan.roll_back
        or plan.expired
        or any(planned.run or planned.shares_host_ports or planned.replaces for planned in plan.replicas)
    )
