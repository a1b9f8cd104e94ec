"""Starts the job of a run's likely next attempt while the current one runs, so that its program can load. Pure.

Such a job has an annotation, and gets no input while it has it. If the attempt begins as predicted, removing the
annotation makes it that attempt's job. Otherwise it is deleted, and nothing of it reaches the run.
"""

import hashlib
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import spec_pb2
from cloudless.api.v1.convert import encode
from cloudless.coordinator.access.core.quotas import limits
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.jobs import jobs
from cloudless.coordinator.workflows.jobs.plan import Annotate, Remove, loss
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.index import JOB, bucket_of
from cloudless.coordinator.workloads.core.records import retries
from cloudless.coordinator.workloads.core.records.runs import ENDED
from cloudless.core.containers import references
from cloudless.core.model import WorkloadRecord
from cloudless.core.quick import replace
from cloudless.core.secret import SecretRecord
from cloudless.errors import CloudlessError
from cloudless.resources.configmap.model import ConfigMap
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Run, Token

# An early job holds its node's capacity, and beside a longer step its head start is not worth that.
WAIT_MS_MAX: Final = 20_000
_TOKENS_MAX: Final = 16  # a run with more, such as a fan-out, is too hard to predict
_MARK: Final = step_jobs.EARLY_VARIABLE.encode()


@dataclass(frozen=True, slots=True)
class StartEarly:
    name: str
    put: PutWorkload


def plan(
    state: State,
    version: WorkflowVersion,
    run: Run,
    names: Collection[str],
    *,
    now_ms: int,
    may_start: bool,
    is_crowded: bool,
) -> Iterator[StartEarly | Annotate | Remove]:
    """Yields the actions that start, adopt or remove a live run's early jobs. `names` are those of all the run's jobs.
    `is_crowded` means that a step of the namespace waits for a node, and no early job may keep it from one."""
    records = [state.workloads[version.namespace, name] for name in names]
    waiting = [job for job in records if retries.is_early(job)]
    if not waiting and not (may_start and len(run.tokens) <= _TOKENS_MAX and _MARK in version.spec):
        return
    attempts = {jobs.name_of(run, token): token for token in _attempts(version, run)}
    for job in (job for job in waiting if not job.deleting):
        assert job.spec.step is not None
        name = job.metadata.name
        if (token := attempts.get(name)) is not None:
            is_usable = _is_usable(state, job, _put(state, version, run, token, now_ms))
            yield Annotate(name, jobs.placement_hints(run, token)) if is_usable else Remove(name)
        elif job.spec.step.token <= run.header.last_id or not attempts or is_crowded or _is_overdue(job, now_ms):
            yield Remove(name)
    if waiting or is_crowded or len(attempts) != 1:
        return
    ((name, current),) = attempts.items()
    # Half the limit, so that a job which has waited in vain is not started again.
    is_recent = 0 <= now_ms - current.attempt_ms < WAIT_MS_MAX // 2
    if name in names and is_recent and limits.workloads_left(state, version.namespace) is None:
        put = _next_job(state, version, run, current, now_ms)
        if put is not None and (version.namespace, put.metadata.name) not in state.workloads:
            yield StartEarly(put.metadata.name, put)


def _attempts(version: WorkflowVersion, run: Run) -> list[Token]:
    """Returns the tokens whose attempt needs a job."""
    graph = graph_of(version)
    return [token for token in run.tokens.values() if bucket_of(graph, version.namespace, token) == (JOB,)]


def _next_job(state: State, version: WorkflowVersion, run: Run, current: Token, now_ms: int) -> PutWorkload | None:
    """Returns the early job of the attempt that would begin if the current one succeeded with an empty output, or
    None."""
    try:
        after = advance(graph_of(version), run, events.Complete(current.id, current.attempt, "{}"), now_ms).run
    except CloudlessError:
        return None
    following = next((token for token in _attempts(version, after) if token.id > run.header.last_id), None)
    return None if following is None else _put(state, version, after, following, now_ms)


def _put(state: State, version: WorkflowVersion, run: Run, token: Token, now_ms: int) -> PutWorkload | None:
    """Returns the command that creates the attempt's job as an early one, or None if it cannot be one.

    The annotation is a digest of all that a container gets at its start. It therefore changes if the run is migrated,
    or if the previous step stores a setting.
    """
    try:
        put = jobs.put_job(state, version, run, token, now_ms=now_ms)
    except CloudlessError:
        return None
    if not step_jobs.awaits_input(put.spec):
        return None
    config_maps = (
        state.table(ConfigMap).get((version.namespace, name)) for name in references.config_map_names(put.spec)
    )
    secrets = (
        state.table(SecretRecord).get((version.namespace, name)) for name in sorted(references.secret_names(put.spec))
    )
    revisions = [record and record.revision for record in config_maps] + [
        record and record.secret.revision for record in secrets
    ]
    digest = hashlib.sha256(encode(put.spec, spec_pb2.WorkloadSpec) + repr(revisions).encode()).hexdigest()[:32]
    return replace(put, metadata=replace(put.metadata, annotations={**put.metadata.annotations, retries.EARLY: digest}))


def _is_usable(state: State, job: WorkloadRecord, wanted: PutWorkload | None) -> bool:
    """Returns whether the early job is the one that would be created now, and has neither ended nor lost its node."""
    if wanted is None or wanted.metadata.annotations[retries.EARLY] != job.metadata.annotations[retries.EARLY]:
        return False
    replicas = state.replicas_of(job.metadata.namespace, job.metadata.name)
    return not loss(state, job) and not any(replica.status.phase in ENDED for replica in replicas)


def _is_overdue(job: WorkloadRecord, now_ms: int) -> bool:
    """Returns whether the job was created longer ago than an early job may wait."""
    return abs(now_ms - job.created_at_ms) > WAIT_MS_MAX
