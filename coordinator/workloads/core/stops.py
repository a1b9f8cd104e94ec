"""Stops and starts whole workloads, for the apply functions. `reconcile.stopped` then ends the replicas in order.

A stop is a reason in `WorkloadRecord.stopped_by`, so no change of the spec undoes it. A workload runs again when each
of its reasons is lifted. A start creates no generation, except to run a finished job again.

Sleep is the weakest reason: any other stop replaces it, and any start lifts it.
"""

from collections.abc import Collection
from typing import Final

from cloudless.coordinator.core.state import State, is_preempted
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.fencing import may_run
from cloudless.coordinator.workloads.core.generations import next_generation
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.records import rollouts, runs
from cloudless.coordinator.workloads.core.records.start_order import STOPPED
from cloudless.core.containers.container_stops import by_workload
from cloudless.core.model import RolloutPhase, RolloutProgress, StoppedContainer, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.sleep import DORMANT, SLEEP, SleepPhase
from cloudless.core.spec import WorkloadType
from cloudless.core.syntax.labels import COMPOSE_RESTART_WITH, is_dns_label
from cloudless.errors import FailedPrecondition, InvalidArgument

USER: Final = "user"  # the reason of a user's stop
REASONS_MAX: Final = 8


def stop_workloads(t: Transition, namespace: str, names: Collection[str], *, reason: str, grace_ms: int = 0) -> None:
    """Adds `reason` (a DNS label) to each workload. May be repeated. `grace_ms` above 0 replaces the specs' grace
    period for this stop. Raises NotFound, FailedPrecondition and InvalidArgument."""
    for record in _records(t, namespace, names, reason):
        reasons = tuple(sorted({*record.stopped_by} - {SLEEP} | {reason}))
        if len(reasons) > REASONS_MAX:
            what = f"workload {namespace}/{record.metadata.name} is stopped for {REASONS_MAX} reasons already"
            raise FailedPrecondition(what, reason="TooManyStops", remedy=f"use one of {', '.join(record.stopped_by)}")
        after = replace(record, stopped_by=reasons, stop_grace_ms=max(0, grace_ms), sleep=None)
        if after != record:
            t.put_workload(replace(after, updated_at_ms=t.now_ms))
        if reasons != record.stopped_by:
            t.emit_workload("workload.stopped", record.metadata, f"stopped by {reason}", reason=reason)


def stop_containers(t: Transition, namespace: str, containers: Collection[str], *, grace_ms: int = 0) -> None:
    """Stops each WORKLOAD/CONTAINER until a user's start, while its replicas run. Raises as `stop_workloads` does."""
    named = by_workload(containers)
    for record in _records(t, namespace, named, USER):
        own, others = named[record.metadata.name], {container.name for container in record.spec.containers[1:]}
        if record.spec.type not in rollouts.ROLLED or not own <= others:
            what = f"workload {namespace}/{record.metadata.name} cannot stop {', '.join(sorted(own))} alone"
            remedy = "name a container of a service other than its first, or stop the workload"
            raise InvalidArgument(what, reason="BadContainer", remedy=remedy)
        graces = {entry.name: entry.grace_ms for entry in record.stopped_containers if entry.name in others}
        stopped = tuple(StoppedContainer(*pair) for pair in sorted((graces | dict.fromkeys(own, grace_ms)).items()))
        if stopped != record.stopped_containers:
            t.put_workload(replace(record, stopped_containers=stopped, updated_at_ms=t.now_ms))
            t.emit_workload(
                "workload.stopped", record.metadata, f"{', '.join(sorted(own))} stopped by {USER}", reason=USER
            )


def start_workloads(
    t: Transition,
    namespace: str,
    names: Collection[str],
    *,
    reason: str,
    rerun: bool = False,
    restart: bool = False,
    grace_ms: int = 0,
    cause: str = "",
    containers: Collection[str] = (),
) -> None:
    """Lifts `reason` from each workload. One that has a dependency among `names` waits for its dependencies again.

    `rerun` also runs exited replicas and finished jobs again. `restart` does that and replaces the running replicas,
    with `grace_ms` as in `stop_workloads`. `cause` explains a wake-up. Raises what `stop_workloads` raises.

    A user's start also starts the workload's stopped containers: those in `containers`, or all if that has none of its.
    """
    named = by_workload(containers)
    for before in _records(t, namespace, names, reason):
        record = replace(before, stopped_by=tuple(stop for stop in before.stopped_by if stop not in (reason, SLEEP)))
        if reason == USER and record.stopped_containers:
            own = named.get(record.metadata.name)
            staying = tuple(container for container in record.stopped_containers if own and container.name not in own)
            record = replace(record, stopped_containers=staying)
        ended = _end_replicas(t, record, exited=rerun or restart, running=restart)
        if restart:
            record = replace(record, stop_grace_ms=max(0, grace_ms))
        if record.spec.type is WorkloadType.JOB and (restart or (rerun and _has_finished(record))):
            record = next_generation(t, record, record.spec, image_digests=digests_of(record))
        is_unchanged = not ended and record == before
        if record.sleep is not None and record.sleep.phase in DORMANT:
            record = replace(record, sleep=replace(record.sleep, phase=SleepPhase.WAKING, epoch=t.index))
            t.note_workload(record)
        if is_unchanged:
            continue
        if not record.stopped_by:
            record = _resumed(
                t, record, waits=any(dependency.workload in names for dependency in record.spec.depends_on)
            )
            if reason == SLEEP and not restart and not rerun:  # no user's change, so the revision stays
                t.emit_workload("workload.woken", record.metadata, cause or "on request")
                t.note_workload(record)
                continue
            t.emit_workload("workload.started", record.metadata, f"started by {reason}", reason=reason)
        t.put_workload(replace(record, updated_at_ms=t.now_ms))


def pause_workloads(t: Transition, namespace: str, names: Collection[str], *, paused: bool) -> None:
    """Freezes or thaws the placed replicas of each workload. Raises what `stop_workloads` raises."""
    for record in _records(t, namespace, names, USER):
        replicas = t.state.replicas_of(namespace, record.metadata.name)
        for replica in (r for r in replicas if may_run(r) and not r.stopping and r.paused != paused):
            t.put_replica(replace(replica, paused=paused))
            word = "paused" if paused else "unpaused"
            t.emit_replica(f"replica.{word}", replica, f"{word} by {USER}", node=replica.node_id)


def restart_dependents(t: Transition, namespace: str, name: str) -> None:
    """Replaces the running replicas of the workloads that restart with this one, once it meets their condition."""
    for record in restarting_with(t.state, namespace, name):
        # One that is being prepared restarts with its own rollout.
        if record.preparation is None and _end_replicas(t, record, exited=False, running=True):
            t.put_workload(replace(_resumed(t, record, waits=True), stop_grace_ms=0, updated_at_ms=t.now_ms))
            t.emit_workload("workload.started", record.metadata, f"restarts with its dependency {name}")


def restarting_with(state: State, namespace: str, name: str) -> list[WorkloadRecord]:
    """Returns the active workloads whose dependency on this one has Compose's `restart: true`, sorted by name."""
    records = (state.workloads[key] for key in sorted(key for key in state.near_workloads if key[0] == namespace))
    return [
        record
        for record in records
        if name in record.metadata.annotations.get(COMPOSE_RESTART_WITH, "").split()
        and any(dependency.workload == name for dependency in record.spec.depends_on)
        and not (record.deleting or record.stopped_by)
    ]


def has_stopped(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the workload is stopped and no replica may still run. A replica on an unreachable node may."""
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    return bool(record.stopped_by) and all(runs.is_result(replica) and not may_run(replica) for replica in replicas)


def _records(t: Transition, namespace: str, names: Collection[str], reason: str) -> list[WorkloadRecord]:
    """Returns the named workloads' records. Raises for an invalid reason, a missing workload or a workflow's step."""
    if not is_dns_label(reason):
        raise InvalidArgument(f"{reason[:70]!r} is not a valid reason", reason="BadReason", remedy="use a DNS label")
    records = [t.workload(namespace, name) for name in sorted(set(names))]
    for record in records:
        if record.spec.step is not None or record.spec.batch is not None:
            what = f"workload {namespace}/{record.metadata.name} runs a step of a workflow"
            raise FailedPrecondition(what, reason="OwnedByRun", remedy="cancel or rerun the workflow's run")
    return records


def _has_finished(job: WorkloadRecord) -> bool:
    return bool(job.runs) and job.runs[-1].generation == job.generation and not runs.is_unfinished(job.runs[-1])


def _end_replicas(t: Transition, record: WorkloadRecord, *, exited: bool, running: bool) -> bool:
    """Stops the workload's exited or running replicas, except those of runs, and returns whether it stopped any."""
    replicas = t.state.replicas_of(record.metadata.namespace, record.metadata.name)
    begun = (r for r in replicas if (r.node_id or r.finished) and not (r.stopping or r.run))
    ended = [r for r in begun if (exited if r.finished else running)]
    for replica in ended:
        if replica.node_id:
            t.put_replica(replace(replica, stopping=True, stop_reason=STOPPED))
        else:
            t.remove_replica(replica)
    return bool(ended)


def _resumed(t: Transition, record: WorkloadRecord, *, waits: bool) -> WorkloadRecord:
    """Returns the record with a rollout that begins now, or with a schedule that omits the runs due meanwhile."""
    if record.spec.type is WorkloadType.CRON:
        return replace(record, scheduled_until_ms=max(t.now_ms, record.scheduled_until_ms))
    if record.spec.type not in rollouts.ROLLED:
        return record
    for replica in t.state.replicas_of(record.metadata.namespace, record.metadata.name):
        if waits and replica.stopping and replica.stop_reason != STOPPED and not is_preempted(replica):
            t.put_replica(replace(replica, stop_reason=STOPPED))  # so that it does not count as a start
    progress = rollouts.progress_of(record, (), now_ms=t.now_ms)
    # Only an interrupted rollout keeps its older version. Otherwise that version could start on migrated data.
    if progress is not record.rollout or rollouts.is_complete(progress):
        phase = RolloutPhase.PAUSED if progress.paused else RolloutPhase.PROGRESSING
        progress = RolloutProgress(
            record.generation, 0, phase, t.now_ms, paused=progress.paused, available=progress.available
        )
    elif progress.phase is RolloutPhase.FAILED:
        progress = replace(progress, phase=RolloutPhase.PROGRESSING, message="")
    available = 0 if waits else progress.available
    return replace(record, rollout=replace(progress, progressed_at_ms=t.now_ms, available=available))
