"""Applies workload commands.

A workload's generation identifies the template that its replicas run. It increases when the template
(`resources.template_of`) changes, when a tag gets another digest, and on each restart. Other changes (replicas,
priority, rollout, disruption, labels, annotations) take effect without replacing replicas.
"""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import (
    EXISTS,
    AmendGeneration,
    DeleteWorkload,
    PauseWorkloads,
    PutWorkload,
    RestartWorkload,
    ScaleWorkload,
    StartWorkloads,
    StopWorkloads,
)
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.admission import check_admission
from cloudless.coordinator.volumes.core import writers
from cloudless.coordinator.workloads.core import image_digests, kept_files, preparation, stops
from cloudless.coordinator.workloads.core.generations import announce_rollout, next_generation
from cloudless.coordinator.workloads.core.records import resources, rollouts, runs
from cloudless.coordinator.workloads.core.scheduler import spread
from cloudless.core.model import ReplicaPhase, Severity, WorkloadRecord, WorkloadRevision
from cloudless.core.quick import replace
from cloudless.core.service import Service
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType, all_containers
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.translated import image_volumes
from cloudless.errors import Conflict, FailedPrecondition, InvalidArgument

REPLICAS_MAX: Final = 10_000
_STOPS_SCHEMA: Final = 17


def put_workload(t: Transition, command: PutWorkload) -> ApplyResult:
    """Creates or updates a workload, with a new generation if its template or image digests change."""
    metadata, spec = command.metadata, command.spec
    before = t.state.workloads.get((metadata.namespace, metadata.name))
    same_spec = before is not None and (before.spec is spec or before.spec == spec)
    if not same_spec:  # otherwise the name and spec were checked when they were stored
        _check(metadata, spec)
        _check_host_ports(t, spec)
    _expect(t, before, metadata, command.expected_revision)
    check_admission(t, command.admission, before, metadata)
    given = image_digests.used_by(spec, command.image_digests)
    if before is None:
        if versions.level(t.state) >= _STOPS_SCHEMA:
            given = image_digests.of_service(t.state, metadata, spec) | given
        first = WorkloadRevision(1, spec, t.now_ms, image_digests=given)
        record = WorkloadRecord(
            metadata, spec, generation=1, created_at_ms=t.now_ms, updated_at_ms=t.now_ms, history=(first,)
        )
        record = _with_new_spread(t, record, spec)
        if (pending := preparation.of_one_off(t, record)) is not None:
            record = replace(record, preparation=pending)
        elif writers.is_new_to_data(t.state, record):
            record = replace(record, preparation=preparation.of_first_start(t))
        elif (pending := preparation.of_uploads(t, record)) is not None:
            record = replace(record, preparation=pending)
        t.put_workload(runs.scheduled_from(None, record, t.now_ms))
        t.emit_workload("workload.created", metadata, "created")
        return t.accepted("created")
    if before.deleting:
        raise FailedPrecondition(
            f"workload {metadata.namespace}/{metadata.name} is being deleted",
            reason="WorkloadDeleting",
            remedy="wait until its replicas have stopped, then create it again",
        )
    restarts = not same_spec and resources.template_of(before.spec) != resources.template_of(spec)
    if given and rollouts.images_differ(image_digests.digests_of(before), given):
        restarts = True
    elif given and not restarts:
        image_digests.set_digests(t, metadata.namespace, metadata.name, given)
        before = t.workload(metadata.namespace, metadata.name)
    if before.preparation is not None and before.preparation.reason and not restarts:
        # Its cause may be gone, so whoever waits for this write must not see the earlier failure.
        before = replace(before, preparation=preparation.restarted(t, before.preparation))
        t.note_workload(before)
    if same_spec and not restarts and before.metadata == metadata:
        return t.accepted("unchanged", revision=before.revision)
    record = replace(before, metadata=metadata, updated_at_ms=t.now_ms)
    if not same_spec and not spread.skews(before.metadata, before.spec):
        record = _with_new_spread(t, record, spec)
    if restarts and (serving := _still_serving(before, spec, given)) is not None:
        t.put_workload(replace(next_generation(t, record, spec, image_digests=serving.image_digests), preparation=None))
        _adopt(t, metadata, serving, before.generation + 1)
        restarts = False
    elif same_spec and not restarts:
        t.put_workload(record, metadata_only=True)
    else:
        if restarts:
            record = next_generation(t, record, spec, image_digests=image_digests.inherited(record, spec) | given)
            record = preparation.prepared(t, before, record)
            if record.preparation is not None and not before.stopped_by:
                record = replace(record, preparation=replace(record.preparation, restarts_dependents=True))
        else:
            record = _same_generation(record, spec)
        t.put_workload(runs.scheduled_from(before, record, t.now_ms))
    t.emit_workload("workload.updated", metadata, "its replicas are replaced" if restarts else "updated in place")
    if restarts:
        announce_rollout(t, metadata, before.generation + 1)
        if not before.stopped_by and record.preparation is None and versions.level(t.state) >= _STOPS_SCHEMA:
            stops.restart_dependents(t, metadata.namespace, metadata.name)
    return t.accepted("updated")


def _with_new_spread(t: Transition, record: WorkloadRecord, spec: WorkloadSpec) -> WorkloadRecord:
    """Returns the record with `regains_spread` set if the spec has a spread and the log schema supports it."""
    is_regained = spread.skews(record.metadata, spec) and versions.level(t.state) >= spread.SCHEMA
    return replace(record, regains_spread=True) if is_regained else record


def _still_serving(record: WorkloadRecord, spec: WorkloadSpec, digests: Mapping[str, str]) -> WorkloadRevision | None:
    """Returns the running revision if this write only takes back a change that has not begun, or else None."""
    serving = rollouts.serving_revision(record)
    if serving is None or rollouts.images_differ(serving.image_digests, digests):
        return None
    return serving if resources.template_of(serving.spec) == resources.template_of(spec) else None


def _adopt(t: Transition, workload: Metadata, revision: WorkloadRevision, generation: int) -> None:
    """Moves the replicas that run `revision` to the new `generation`, without restarting them."""
    for replica in t.state.replicas_of(workload.namespace, workload.name):
        if replica.generation == revision.generation and not replica.stopping:
            t.put_replica(replace(replica, generation=generation))
    kept_files.follow_generation(t, workload, earlier=revision.generation, generation=generation)


def _check_host_ports(t: Transition, spec: WorkloadSpec) -> None:
    """Raises Conflict (HostPortInUse) if a service uses one of the spec's host ports as a node port."""
    wanted = resources.host_ports_of(spec)
    for (namespace, name), service in sorted(t.state.table(Service).items()) if wanted else ():
        for port, protocol in sorted(wanted & resources.node_ports_of(replace(service.spec, ports=service.ports))):
            raise Conflict(
                f"port {port}/{protocol} of the nodes belongs to service {namespace}/{name}",
                reason="HostPortInUse",
                remedy="choose another hostPort, or leave it out",
            )


def scale_workload(t: Transition, command: ScaleWorkload) -> ApplyResult:
    """Sets the replica count within the same generation, and refuses system workloads, jobs and crons."""
    before = t.workload(command.namespace, command.name)
    if before.spec.type is WorkloadType.SYSTEM:
        raise FailedPrecondition(
            f"workload {command.namespace}/{command.name} runs once on each matching node",
            reason="SystemWorkload",
            remedy="change its placement to change where it runs",
        )
    if before.spec.type in runs.RUN_TYPES:
        raise FailedPrecondition(
            f"workload {command.namespace}/{command.name} has runs, not replicas",
            reason="HasRuns",
            remedy="change its completion.parallelism or completion.completions",
        )
    _check_replicas(command.replicas)
    if command.replicas > before.spec.replicas:
        check_admission(t, command.admission, before, before.metadata)
    if before.spec.replicas == command.replicas:
        return t.accepted("unchanged", revision=before.revision)
    spec = replace(before.spec, replicas=command.replicas)
    t.put_workload(_same_generation(replace(before, updated_at_ms=t.now_ms), spec))
    t.emit_workload("workload.scaled", before.metadata, f"from {before.spec.replicas} to {command.replicas} replicas")
    return t.accepted("updated")


def restart_workload(t: Transition, command: RestartWorkload) -> ApplyResult:
    """Starts a new generation with the same spec and image digests, which replaces the replicas."""
    before = t.workload(command.namespace, command.name)
    check_admission(t, command.admission, before, before.metadata)
    record = replace(before, updated_at_ms=t.now_ms)
    record = next_generation(t, record, before.spec, image_digests=image_digests.inherited(record, before.spec))
    t.put_workload(preparation.prepared(t, before, record))
    announce_rollout(t, before.metadata, before.generation + 1)
    return t.accepted("updated")


def stop_workloads(t: Transition, command: StopWorkloads) -> ApplyResult:
    before = t.state
    stops.stop_workloads(t, command.namespace, command.names, reason=command.reason, grace_ms=command.grace_ms)
    stops.stop_containers(t, command.namespace, command.containers, grace_ms=command.grace_ms)
    return t.outcome(before, revision=t.index)


def start_workloads(t: Transition, command: StartWorkloads) -> ApplyResult:
    before = t.state
    stops.start_workloads(
        t,
        command.namespace,
        command.names,
        reason=command.reason,
        rerun=command.rerun,
        restart=command.restart,
        containers=command.containers,
        grace_ms=command.grace_ms,
    )
    return t.outcome(before, revision=t.index)


def pause_workloads(t: Transition, command: PauseWorkloads) -> ApplyResult:
    before = t.state
    stops.pause_workloads(t, command.namespace, command.names, paused=not command.resume)
    return t.outcome(before, revision=t.index)


def amend_generation(t: Transition, command: AmendGeneration) -> ApplyResult:
    """Rewrites the spec of an existing generation, and stops or removes the affected replicas."""
    record = t.workload(command.namespace, command.name)
    _expect(t, record, record.metadata, command.expected_revision)
    _check(record.metadata, command.spec)
    history = tuple(
        replace(revision, spec=command.spec) if revision.generation == command.generation else revision
        for revision in record.history
    )
    spec = command.spec if command.generation == record.generation else record.spec
    amended, had = replace(record, spec=spec, history=history), {volume.name for volume in record.spec.volumes}
    # Only now is it known that a new workload's image uses the volumes that a deleted one has left.
    if record.generation == 1 and not record.preparation and writers.is_new_to_data(t.state, amended, besides=had):
        amended = replace(amended, preparation=preparation.of_first_start(t))
    t.put_workload(amended)
    for replica in t.state.replicas_of(command.namespace, command.name):
        if replica.id in command.stops and replica.node_id and not replica.stopping:
            t.put_replica(replace(replica, stopping=True, stop_reason="Replaced"))
        elif replica.generation == command.generation and not replica.node_id:  # it may lack an ordinal
            t.remove_replica(replica)
    severity = Severity.WARNING if command.warning else Severity.INFO
    t.emit_workload("workload.updated", record.metadata, command.message, severity)
    return t.accepted("updated")


def delete_workload(t: Transition, command: DeleteWorkload) -> ApplyResult:
    """Removes a workload without replicas, or else marks it as deleting and stops its replicas."""
    key = (command.namespace, command.name)
    record = t.workload(*key, even_if_deleting=True)
    if record.deleting:
        return t.accepted("unchanged", revision=record.revision)
    writers.remember(t, record)
    if key not in t.state.replicas_by_workload:
        t.remove_workload(*key)
        return t.accepted("deleted")
    t.put_workload(replace(record, deleting=True, updated_at_ms=t.now_ms))
    t.emit_workload("workload.deleting", record.metadata, "its replicas are stopping")
    for replica in t.state.replicas_of(*key):
        if not replica.node_id or replica.status.phase is ReplicaPhase.LOST:
            t.remove_replica(replica)
        elif not replica.stopping:
            t.put_replica(replace(replica, stopping=True, stop_reason="WorkloadDeleted"))
    return t.accepted("deleted")


def _check(metadata: Metadata, spec: WorkloadSpec) -> None:
    """Checks only the state's invariants. The proposer has validated everything else."""
    if not is_dns_label(metadata.name) or not is_dns_label(metadata.namespace):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no workload name", reason="BadName")
    _check_replicas(spec.replicas)
    if not spec.containers:
        raise InvalidArgument("a workload has at least one container", reason="NoContainers")
    for container in all_containers(spec):
        for stated in (container.resources.requests, container.resources.limits):
            if resources.has_negative(stated):
                raise InvalidArgument(
                    f"container {container.name} asks for a negative amount", reason="NegativeResources"
                )


def _check_replicas(replicas: int) -> None:
    if not 0 <= replicas <= REPLICAS_MAX:
        raise InvalidArgument(f"a workload has 0 to {REPLICAS_MAX} replicas, not {replicas}", reason="BadReplicas")


def _expect(t: Transition, before: WorkloadRecord | None, metadata: Metadata, expected: int | None) -> None:
    """Raises unless the workload exists or has the revision, as `expected` demands."""
    if expected == EXISTS:
        if before is None:
            t.workload(metadata.namespace, metadata.name)  # raises NotFound
    elif expected is not None:
        expect_revision(before, expected, resource=f"workload {metadata.namespace}/{metadata.name}")


def _same_generation(record: WorkloadRecord, spec: WorkloadSpec) -> WorkloadRecord:
    """Returns the record with the spec replaced within its current generation."""
    newest = replace(record.history[-1], spec=spec)
    return replace(record, spec=spec, history=(*record.history[:-1], newest))


def revert_workload(t: Transition, record: WorkloadRecord, to: WorkloadRevision, *, cause: str) -> WorkloadRecord:
    """Stores an earlier revision's spec as a new generation, and returns the stored record.

    Replicas that still run that revision move to the new generation, so that a rollback does not restart working
    replicas.
    """
    spec = rollouts.spec_as_of(record, to)
    replicas = t.state.replicas_of(record.metadata.namespace, record.metadata.name)
    runs_still = any(replica.generation == to.generation and not replica.stopping for replica in replicas)
    if not runs_still and not image_volumes.keeps(spec) and versions.level(t.state) >= image_volumes.SCHEMA:
        spec = image_volumes.inherited(spec, record.spec)  # the revision predates kept image volumes
    after = next_generation(
        t, replace(record, updated_at_ms=t.now_ms), spec, image_digests=to.image_digests, cause=cause
    )
    after = replace(after, preparation=None) if runs_still else preparation.prepared(t, record, after)
    t.put_workload(after)
    _adopt(t, record.metadata, to, after.generation)
    return after


COMMANDS: Final = (
    CommandType(PutWorkload, put_workload, since=1),
    CommandType(ScaleWorkload, scale_workload, since=1),
    CommandType(AmendGeneration, amend_generation, since=17),
    CommandType(StopWorkloads, stop_workloads, since=_STOPS_SCHEMA),
    CommandType(StartWorkloads, start_workloads, since=_STOPS_SCHEMA),
    CommandType(PauseWorkloads, pause_workloads, since=20),
    CommandType(DeleteWorkload, delete_workload, since=1),
    CommandType(RestartWorkload, restart_workload, since=1),
)
