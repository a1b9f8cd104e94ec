"""Defines the warm containers of a batch step as a system workload, so that each matching node has one. Pure."""

import re
from collections.abc import Collection
from typing import Final, NamedTuple

from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.core.commands import PlannedStop, PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.jobs.jobs import WORKFLOW_LABEL, workflow_spec
from cloudless.coordinator.workflows.runs.index import BATCH, BATCH_AGAIN, BATCH_LEASED, Bucket
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.model import WorkloadRecord
from cloudless.core.quick import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import BatchWorker, Metadata, WorkloadSpec, WorkloadType
from cloudless.resources.workflow.job_steps import find_step
from cloudless.resources.workflow.model import WorkflowStep

_NAME_LENGTH_MAX: Final = 52  # leaves room for the suffix of a replica's id


class Pool(NamedTuple):
    """Identifies one batch step of one version. All its runs share the warm containers."""

    namespace: str
    workflow: str
    version: int
    step: str

    @classmethod
    def of_bucket(cls, bucket: Bucket) -> Pool:
        return cls(bucket[1], bucket[2], int(bucket[3]), bucket[4])

    @classmethod
    def of_worker(cls, namespace: str, worker: BatchWorker) -> Pool:
        return cls(namespace, worker.workflow, worker.version, worker.step)

    @property
    def queued(self) -> Bucket:
        """Returns the index bucket of the pool's queued items."""
        return BATCH, self.namespace, self.workflow, str(self.version), self.step

    @property
    def again(self) -> Bucket:
        """Returns the index bucket of the pool's items that wait for a retry."""
        return BATCH_AGAIN, *self.queued[1:]

    @property
    def leased(self) -> Bucket:
        """Returns the index bucket of the pool's leased items."""
        return BATCH_LEASED, *self.queued[1:]


def spec_of(pool: Pool, step: WorkflowStep) -> WorkloadSpec:
    """Returns the step's job spec as a system workload with defaults and the batch worker's settings."""
    assert step.job is not None
    assert step.batch is not None
    worker = BatchWorker(pool.workflow, pool.version, pool.step, step.batch)
    return replace(defaults.spec_of(replace(step.job, type=WorkloadType.SYSTEM, replicas=0)), batch=worker)


def drained(state: State, record: WorkloadRecord, holders: Collection[str]) -> tuple[PlannedStop, ...]:
    """Returns the stops of the warm containers that a drain waits for, and that hold no item any more."""
    return tuple(
        PlannedStop(replica.id, "NodeDraining")
        for replica in state.replicas_of(record.metadata.namespace, record.metadata.name)
        if (node := state.nodes.get(replica.node_id))
        and node.draining
        and not replica.stopping
        and replica.id not in holders
    )


def put_pool(state: State, version: WorkflowVersion, pool: Pool, *, serial: int, now_ms: int) -> PutWorkload:
    """Returns the command that creates the pool's workload, admitted for the workflow's author. Each `serial` gives a
    new name, because the deletion of an earlier workload waits for its sleeping nodes. Raises PermissionDenied."""
    words = re.sub(r"[^a-z0-9]+", "-", version.name.lower())[: _NAME_LENGTH_MAX - len(str(serial)) - 1].strip("-")
    labels = {WORKFLOW_LABEL: version.name, BATCH_LABEL: version.name}
    spec = spec_of(pool, find_step(workflow_spec(version.spec), pool.step))
    put = PutWorkload(Metadata(f"{words}-{serial}", version.namespace, labels), spec, 0)
    return admitted(state, put, version.author, lambda: version.author_role, lambda: now_ms)
