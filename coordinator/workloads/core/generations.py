"""Starts a workload's next generation, for the apply functions that replace its replicas."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core import failing, versions
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import ReplicaPhase, RolloutPhase, RunPhase, WorkloadRecord, WorkloadRevision
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType

HISTORY_KEPT: Final = 10
_FAILURE_MAX: Final = 300  # characters


def next_generation(
    t: Transition, record: WorkloadRecord, spec: WorkloadSpec, *, image_digests: Mapping[str, str], cause: str = ""
) -> WorkloadRecord:
    """Returns the record with a new generation. The history keeps the generations that replicas run, the most recent
    ones, and the rollout's stable one."""
    generation = record.generation + 1
    in_use = {replica.generation for replica in t.state.replicas_of(record.metadata.namespace, record.metadata.name)}
    if record.rollout is not None:
        in_use.add(record.rollout.stable_generation)
    if record.preparation is not None:
        in_use.add(record.preparation.previous)
    if versions.level(t.state) >= REVISIONS_SCHEMA:
        record = with_failure(record, failure_of(t.state, record))
    recent = {revision.generation for revision in record.history[-(HISTORY_KEPT - 1) :]}
    kept = tuple(
        revision for revision in record.history if revision.generation in in_use or revision.generation in recent
    )
    return replace(
        record,
        spec=spec,
        generation=generation,
        history=(*kept, WorkloadRevision(generation, spec, t.now_ms, cause, image_digests=image_digests)),
    )


def with_failure(record: WorkloadRecord, failure: str) -> WorkloadRecord:
    """Returns the record, with its newest revision marked as failed if there is a `failure`."""
    if not failure:
        return record
    return replace(record, history=(*record.history[:-1], replace(record.history[-1], failure=failure[:_FAILURE_MAX])))


def failure_of(state: State, record: WorkloadRecord) -> str:
    """Returns why the newest generation does not work, or "" if it does or still may. A completed rollout proves
    little: a container without a probe is ready until it exits."""
    if record.preparation is not None:
        return record.preparation.message if record.preparation.reason else ""
    if record.spec.type in (WorkloadType.JOB, WorkloadType.CRON):
        phases = {run.phase for run in record.runs if run.generation == record.generation}
        return "its run failed" if RunPhase.FAILED in phases and RunPhase.SUCCEEDED not in phases else ""
    progress = record.rollout
    if progress is not None and (progress.generation, progress.phase) == (record.generation, RolloutPhase.FAILED):
        return progress.message
    why = ""
    for replica in state.replicas_of(record.metadata.namespace, record.metadata.name):
        if replica.generation == record.generation and not replica.stopping:
            phase = replica.status.phase
            has_crashed = phase is not ReplicaPhase.READY and any(
                status.exit_code for status in replica.status.containers
            )
            if phase is ReplicaPhase.FAILED or failing.failing_reason(replica) or has_crashed:
                why = why or failing.describe_failure(replica)
            elif phase in (ReplicaPhase.READY, ReplicaPhase.SUCCEEDED):
                return ""
    return why


def announce_rollout(t: Transition, metadata: Metadata, generation: int) -> None:
    """Emits the `workload.rollout_started` event."""
    t.emit_workload(
        "workload.rollout_started",
        metadata,
        f"replicas are replaced by generation {generation}",
        generation=str(generation),
    )
