"""Finds all that use a volume: workloads, whether they run or not, and the job steps of workflows."""

from collections.abc import Iterator, Sequence
from functools import lru_cache

from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import decode
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import transfers
from cloudless.coordinator.volumes.core.inventory import claims, has_volumes, may_mount, mounting
from cloudless.coordinator.volumes.core.snapshots import origin_of
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.model import WorkloadRecord
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep
from cloudless.workflow import step_jobs


def users(state: State, namespace: str, volume: str) -> list[WorkloadRecord]:
    """Returns the workloads and workflow steps that use the volume. A step is given as the job that it would create."""
    steps = (step for step in _steps(state, namespace) if may_mount(step.metadata.name, step.spec, volume))
    return [*mounting(state, namespace, volume), *steps]


def governing(state: State, namespace: str, name: str) -> list[WorkloadRecord]:
    """Returns the workloads whose placement rules say where the volume's files may go: its users, or while it has none,
    those that govern the volume that the files came from."""
    seen: set[str] = set()  # two volumes may have been restored from each other
    while name and name not in seen:
        if found := users(state, namespace, name):
            return found
        seen.add(name)
        name = _source(state, namespace, name)
    return []


def _source(state: State, namespace: str, name: str) -> str:
    """Returns the name of the volume that this one's files came from, or ""."""
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is None:
        return ""
    status = volume.status
    # Only the snapshot tells while a clone is filled, and for a volume that was filled before schema 18.
    filled_from = origin_of(state, namespace, status.fill.snapshot) if status.fill else ""
    return status.origin_volume or filled_from


def title(user: WorkloadRecord) -> str:
    """Returns "workload NAME" for a stored workload, and the bare name for one without a revision."""
    return f"workload {user.metadata.name}" if user.revision else user.metadata.name


def companions(state: State, volume: PersistentVolume) -> list[PersistentVolume]:
    """Returns this volume and the bound ones that must stay on one node with it, by name."""
    steps = _steps(state, volume.metadata.namespace)
    return transfers.companions(state, volume, ({name for _, name in claims("", step.spec, None)} for step in steps))


def _steps(state: State, namespace: str) -> Iterator[WorkloadRecord]:
    """Yields the job steps with volumes of each workflow version that can still start a job."""
    versions = state.table(WorkflowVersion)
    for key in sorted(key for key in versions if key[0] == namespace):
        version = versions[key]
        for path, job in _jobs(version.spec) if version.live_runs or not version.retired else ():
            name = f"step {path} of version {version.generation} of workflow {version.name}"
            yield WorkloadRecord(Metadata(name, namespace), job)


@lru_cache(1024)
def _jobs(spec: bytes) -> tuple[tuple[str, WorkloadSpec], ...]:
    """Decodes a workflow's spec, and returns the name and job of each step that has volumes."""
    return tuple(_with_volumes(decode(spec, cls=WorkflowSpec, message_type=workflow_pb2.WorkflowSpec).steps, ""))


def _with_volumes(steps: Sequence[WorkflowStep], prefix: str) -> Iterator[tuple[str, WorkloadSpec]]:
    """Yields the dotted name and job of each step, nested ones included, that has volumes."""
    for step in steps:
        if step.job is not None and has_volumes(step.job):
            yield prefix + step.name, step_jobs.job_of(step.job)
        yield from _with_volumes(step.steps, f"{prefix}{step.name}.")
