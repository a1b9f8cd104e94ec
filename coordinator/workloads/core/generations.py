"""Starts a workload's next generation, for the apply functions that replace its replicas."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import WorkloadRecord, WorkloadRevision
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata, WorkloadSpec

HISTORY_KEPT: Final = 10


def next_generation(
    t: Transition, record: WorkloadRecord, spec: WorkloadSpec, *, image_digests: Mapping[str, str], cause: str = ""
) -> WorkloadRecord:
    """The record with a new generation. The history keeps the generations that replicas run, the most recent ones, and
    the rollout's stable one."""
    generation = record.generation + 1
    in_use = {replica.generation for replica in t.state.replicas_of(record.metadata.namespace, record.metadata.name)}
    if record.rollout is not None:
        in_use.add(record.rollout.stable_generation)
    recent = {revision.generation for revision in record.history[-(HISTORY_KEPT - 1) :]}
    kept = tuple(r for r in record.history if r.generation in in_use or r.generation in recent)
    return replace(
        record,
        spec=spec,
        generation=generation,
        history=(*kept, WorkloadRevision(generation, spec, t.now_ms, cause, image_digests=image_digests)),
    )


def announce_rollout(t: Transition, metadata: Metadata, generation: int) -> None:
    t.emit_workload(
        "workload.rollout_started",
        metadata,
        f"replicas are replaced by generation {generation}",
        generation=str(generation),
    )
