"""Builds the job of an attempt. Pure."""

import re
from collections.abc import Iterator
from functools import lru_cache, partial
from typing import Final

from cloudless.api.v1 import spec_pb2, workflow_pb2
from cloudless.api.v1.convert import decode, encode
from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workloads.core.records import retries
from cloudless.core import allowance
from cloudless.core.model import WorkloadRecord
from cloudless.core.quick import replace
from cloudless.core.rules import validation
from cloudless.core.spec import Container, Metadata, StepAttempt, Substitution, WorkloadSpec, all_containers
from cloudless.errors import InvalidArgument
from cloudless.request_size import WORKLOAD_BYTES_MAX
from cloudless.resources.workflow import job_steps
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.model.run import Run, Token, task_input
from cloudless.workflow.engine.tokens import suspects
from cloudless.workflow.engine.values import json_values, large

WORKFLOW_LABEL: Final = "cloudless.dev/workflow"
RUN_LABEL: Final = "cloudless.dev/run"
_NAME_LENGTH_MAX: Final = 52  # leaves room for the suffix of a replica's id


def job_name(workflow: str, node: str, *, run: int, token: int, attempt: int) -> str:
    """Returns the name of an attempt's job, which the numbers at its end make unique."""
    numbers = f"{run}-{token}-{attempt}"
    words = re.sub(r"[^a-z0-9]+", "-", f"{workflow[:20]}-{node}".lower())
    return f"{words[: _NAME_LENGTH_MAX - len(numbers) - 1].strip('-')}-{numbers}"


def name_of(run: Run, token: Token, attempt: int = 0) -> str:
    """Returns the job name of a token's attempt; `attempt` 0 means the current one."""
    workflow = run.header.origin.workflow
    return job_name(workflow, token.node, run=run.id, token=token.id, attempt=attempt or token.attempt)


def placement_hints(run: Run, token: Token) -> dict[str, str]:
    """Returns the placement annotations of the current attempt's job."""
    body = suspects.fan_out_of(run, token)
    lists = {
        retries.FAILED_ON: token.failed_on,
        retries.SUSPECTS: sorted(body.failed_on if body else ()),
        retries.STANDS_IN_FOR: [name_of(run, token, attempt) for attempt in token.survivors],
    }
    return {key: " ".join(names) for key, names in lists.items() if names}


def put_hints(
    state: State, version: WorkflowVersion, job: WorkloadRecord, hints: dict[str, str], now_ms: int
) -> PutWorkload:
    """Returns the command that changes only the annotations of a job. Raises PermissionDenied (PolicyDenied)."""
    others = {key: value for key, value in job.metadata.annotations.items() if key not in retries.ANNOTATIONS}
    put = PutWorkload(replace(job.metadata, annotations=others | hints), job.spec, job.revision)
    return admitted(state, put, version.author, lambda: version.author_role, lambda: now_ms)


def put_job(state: State, version: WorkflowVersion, run: Run, token: Token, *, now_ms: int) -> PutWorkload:
    """Returns the command that creates the job, admitted for the workflow's author. Raises InvalidArgument (InvalidJob)
    if the run's values make it invalid, and PermissionDenied (PolicyDenied)."""
    workflow = workflow_spec(version.spec)
    step, values = job_steps.find_step(workflow, token.node), json_values.decode(task_input(run, token))
    assert step.job is not None, "only a job step has the executor JOB"
    filled = job_steps.filled(step.job, values)
    spec = step_jobs.job_of(_with_plain_arguments(step.job, filled), step.timeout_ms)
    _check(spec)
    attempt = StepAttempt(
        run=run.id,
        token=token.id,
        attempt=token.attempt,
        key=run.step_key(token),
        has_input=values["input"] is not None,
        bucket=workflow.bucket,
        prefix=f"{version.name}/{run.id}/{token.node}/{token.visit}/" if workflow.bucket else "",
        downloads=bool(step.files) or any(ref.bucket for ref in large.references(task_input(run, token))),
        redact=workflow.redact,
        verbatim=tuple(_filled_variables(step.job, filled)),
    )
    labels = {WORKFLOW_LABEL: version.name, RUN_LABEL: str(run.id)}
    metadata = Metadata(name_of(run, token), version.namespace, labels, annotations=placement_hints(run, token))
    put = PutWorkload(metadata, replace(spec, step=attempt), 0)
    return admitted(state, put, version.author, lambda: version.author_role, lambda: now_ms)


workflow_spec: Final = lru_cache(64)(partial(decode, cls=WorkflowSpec, message_type=workflow_pb2.WorkflowSpec))


def changed_jobs(source: bytes, target: bytes) -> frozenset[str]:
    """Returns the job steps that differ between the specs of two versions."""
    allowance.spend((len(source) + len(target)) // 4)
    old, new = (
        {node: (step.job, step.files) for _, node, step in job_steps.all_steps(workflow_spec(spec)) if step.job}
        for spec in (source, target)
    )
    return frozenset(node for node in new if new[node] != old.get(node))


def _check(spec: WorkloadSpec) -> None:
    """Raises `InvalidJob` if the spec is too large or fails validation."""
    if (size_bytes := len(encode(spec, spec_pb2.WorkloadSpec))) > WORKLOAD_BYTES_MAX:
        raise InvalidArgument(
            f"with the run's values the job has {size_bytes:,} bytes; the limit is {WORKLOAD_BYTES_MAX // 1024} KiB",
            reason="InvalidJob",
            remedy="pass large values as the step's input",
        )
    for violation in validation.validate_spec(spec):
        where = violation.path.replace("spec", "job", 1)
        raise InvalidArgument(f"{where}: {violation.message}", reason="InvalidJob", remedy=violation.remedy)


def _filled_variables(written: WorkloadSpec, filled: WorkloadSpec) -> Iterator[str]:
    """Yields CONTAINER/NAME of each variable that the run's values filled. These stay verbatim, so that a value cannot
    name a secret variable with $(NAME)."""
    for before, after in zip(all_containers(written), all_containers(filled), strict=True):
        yield from (f"{after.name}/{new.name}" for old, new in zip(before.env, after.env, strict=True) if old != new)


def _with_plain_arguments(written: WorkloadSpec, filled: WorkloadSpec) -> WorkloadSpec:
    """Returns `filled` with `$` escaped in the arguments that the run's values filled, so that `substitution:
    Kubernetes` cannot expand them."""
    return replace(
        filled,
        containers=tuple(map(_escaped, written.containers, filled.containers)),
        init_containers=tuple(map(_escaped, written.init_containers, filled.init_containers)),
    )


def _escaped(written: Container, filled: Container) -> Container:
    """Returns the filled container with `$` doubled in changed words, under Kubernetes substitution."""
    if filled.substitution is not Substitution.KUBERNETES:
        return filled

    def word(old: str, new: str) -> str:
        return new if new == old else new.replace("$", "$$")

    return replace(
        filled,
        process=tuple(map(word, written.process, filled.process)),
        command=tuple(map(word, written.command, filled.command)),
        args=tuple(map(word, written.args, filled.args)),
    )
