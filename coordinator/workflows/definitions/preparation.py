"""Turns a put request into its command: compiles the spec, and asks the policies about its job steps."""

import asyncio
from collections.abc import Iterator
from typing import Any

from cloudless.aio import work_pool
from cloudless.api.v1 import convert, workflow_pb2
from cloudless.coordinator.access.core.policy.admission import Denied
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.core.channel import find_channel, refusal_of_workflows
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.request_reading import check_parts, expected_revision
from cloudless.coordinator.rpc.services.workload.admission import Admissions, role_in
from cloudless.coordinator.workflows.definitions import processes
from cloudless.coordinator.workflows.definitions.state import PutWorkflow, StoredWorkflow
from cloudless.coordinator.workflows.jobs import bucket
from cloudless.coordinator.workflows.jobs.jobs import WORKFLOW_LABEL
from cloudless.coordinator.workflows.triggers import dag_schedules, pools
from cloudless.core.quick import replace
from cloudless.core.rules import defaults
from cloudless.core.service import Service
from cloudless.core.since import schema_used
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument, PermissionDenied
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.job_steps import all_steps
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow import step_jobs
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import graph


class WorkflowAdmission:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._admissions = Admissions(backend)

    async def command(self, request: Any) -> tuple[PutWorkflow, list[str]]:
        """Returns the command for a put request, and warnings for the author. Raises InvalidArgument and
        PermissionDenied."""
        _refuse_size(size := request.spec.ByteSize())
        namespace = namespace_or_default(request.metadata.namespace)
        stored = self._backend.state.table(StoredWorkflow).get((namespace, request.metadata.name))
        before = stored.spec if stored is not None and request.spec.HasField("bpmn") else b""
        put, spec, definition, warnings = await work_pool.run(
            namespace, _compiled, request, before, size_bytes=size + len(before)
        )
        _refuse_other_process(self._backend.state, put.metadata, spec)
        _refuse_newer_fields(self._backend.state, spec)
        if spec.bpmn is not None:
            warnings += tuple(processes.missing_secrets(self._backend, namespace, definition))
            warnings += tuple(await processes.shared_webhooks(self._backend, put.metadata, definition))
        await self._admit(put.metadata, spec)
        put = replace(
            put,
            author_role=role_in(current().caller, put.metadata.namespace),
            first_records=dag_schedules.first_records(definition, paused=spec.start_paused),
        )
        warnings += tuple(dag_schedules.warnings(self._backend.state, put.metadata, definition))
        return put, [*warnings, *_missing(self._backend.state, put.metadata.namespace, spec)]

    async def _admit(self, metadata: Metadata, spec: WorkflowSpec) -> None:
        """Checks the job steps against the policies, as an early answer for the author. Each attempt is admitted again,
        with its values and the policies of that time."""
        for path, node, step in all_steps(spec):
            if step.job is not None:
                job = Metadata(f"{metadata.name[:50]}-step", metadata.namespace, {WORKFLOW_LABEL: metadata.name})
                put = PutWorkload(job, step_jobs.job_of(step.job, step.timeout_ms))
                try:
                    await self._admissions.decided(self._backend.state, put, metadata.namespace)
                except Denied as denial:
                    message = f"{path}.job: step {node}: {denial.message}"
                    raise PermissionDenied(message, reason=denial.reason, remedy=denial.remedy) from None
                await asyncio.sleep(0)


def _refuse_size(size: int) -> None:
    """Raises `InvalidArgument` if the size exceeds the limit for a workflow definition."""
    if size > limits.DEFINITION_BYTES_MAX:
        raise InvalidArgument(
            f"the workflow has {size:,} bytes; the limit is {limits.DEFINITION_BYTES_MAX // 2**20} MiB",
            reason="DefinitionTooLarge",
            remedy="split it into workflows that call each other",
        )


def _compiled(
    request: workflow_pb2.PutWorkflowRequest, before: bytes
) -> tuple[PutWorkflow, WorkflowSpec, graph.Definition, tuple[str, ...]]:
    """Compiles a request, and returns its command, spec, definition and warnings. `before` is the stored spec, if the
    request has a process."""
    from cloudless.resources.workflow.compiler import compile_workflow  # a fabric without workflows never loads it

    check_parts(request)
    metadata = defaults.metadata_of(convert.from_proto(request.metadata, Metadata))
    spec = convert.from_proto(request.spec, WorkflowSpec)
    spec, kept = processes.with_stored_links(spec, before) if before else (spec, [])
    encoded = convert.encode(spec, workflow_pb2.WorkflowSpec)
    if kept:
        _refuse_size(len(encoded))
    compiled = compile_workflow(metadata, spec)
    refuse_violations(compiled.violations)
    assert compiled.definition is not None
    expected = expected_revision(request)
    put = PutWorkflow(metadata, encoded, expected, graph.encode(compiled.definition))
    return put, spec, compiled.definition, (*kept, *compiled.warnings)


def _refuse_other_process(state: State, metadata: Metadata, spec: WorkflowSpec) -> None:
    """Raises AlreadyExists if the stored workflow is another process whose id gives the same name."""
    stored = state.table(StoredWorkflow).get((metadata.namespace, metadata.name))
    if stored is None or spec.bpmn is None:
        return
    old, new = workflow_pb2.WorkflowSpec.FromString(stored.spec).bpmn.process_id, spec.bpmn.process_id
    if old != new and workflow_name(old) == workflow_name(new) == metadata.name:
        raise AlreadyExists(
            f"workflow {metadata.namespace}/{metadata.name} is the process {old}, not {new}",
            reason="ProcessIdConflict",
            remedy="change the id of the new process, or delete the workflow first",
        )


def _refuse_newer_fields(state: State, spec: WorkflowSpec) -> None:
    """Raises FailedPrecondition if the spec has a field that a coordinator does not support. The command carries the
    spec as bytes, so the log's own check cannot see its fields."""
    if schema_used(spec, above=versions.schema_of_all(state)):
        raise FailedPrecondition(
            "the workflow has a field that not every coordinator supports",
            reason="UpgradeNotFinished",
            remedy="upgrade them first",
        )


def _missing(state: State, namespace: str, spec: WorkflowSpec) -> Iterator[str]:
    """Yields a warning for each provider, bucket, pool or channel that the workflow needs but cannot use."""
    declared = {"mock", *(provider.name for provider in spec.providers)}
    for name in sorted({step.ai.provider for _, _, step in all_steps(spec) if step.ai} - declared):
        if (namespace, name) not in state.table(Service):
            yield f"provider {name!r} is not in spec.providers, and namespace {namespace} has no service of that name"
    steps = [step for _, _, step in all_steps(spec)]
    if missing := bucket.absence(state, namespace, spec.bucket):
        yield f"{missing.message}; before the first run, {missing.remedy}"
    containers = (container for step in steps if step.job for container in step.job.containers)
    words = (word for container in containers for word in (*container.process, *container.command, *container.args))
    if not spec.bucket and any("CLOUDLESS_FILES" in word for word in words):
        yield "a job uses CLOUDLESS_FILES, which is set only with spec.bucket; `cloudlessctl bucket create` makes one"
    for name in sorted({step.pool for step in steps if step.pool}):
        if pools.size_of(state, namespace, name) is None:
            yield f"pool {name} has no limit; set one with: cloudlessctl workflow pool {name} --slots N -n {namespace}"
    notifications = [
        notification for step in steps if (task := step.form or step.approval) for notification in task.notify
    ]
    for name in sorted(
        {notification.channel for notification in (*notifications, *spec.on_failure) if notification.channel}
    ):
        if (channel := find_channel(state, name)) is None or not channel.admits_workflows_of(namespace):
            yield refusal_of_workflows(name, namespace)
