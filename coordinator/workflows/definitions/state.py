"""Stores workflows. The proposer compiles them; apply stores the spec and the graph without reading either."""

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.coordinator.access.core.quotas.pools import share_excess
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workflows.core.records import (
    RECORDS,
    SCHEMA,
    SNAPSHOT_SCHEMA,
    EngineRecord,
    WorkflowVersion,
    record_name,
)
from cloudless.coordinator.workflows.core.records import StoredWorkflow as StoredWorkflow
from cloudless.coordinator.workflows.runs import versions
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition, NotFound, ResourceExhausted

# Every coordinator holds the current versions in memory, and those that have live runs.
WORKFLOWS_MAX: Final = 5000
VERSIONS_BYTES_MAX: Final = 128 * 2**20


@quick_frozen
class PutWorkflow(Command):
    metadata: Metadata = Metadata()
    spec: bytes = b""
    expected_revision: int | None = None
    graph: bytes = b""
    author_role: str = ""
    # By kind. They are stored with a new workflow, so that no trigger sees it without them.
    first_records: Annotated[Mapping[str, str], Since(18)] = dataclasses.field(default_factory=dict)


@quick_frozen
class DeleteWorkflow(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="workflow", record=StoredWorkflow, field="workflows", since=SNAPSHOT_SCHEMA)


def put_workflow(t: Transition, command: PutWorkflow) -> ApplyResult:
    """Creates or updates a workflow within the quotas, and publishes a version if the spec changed."""
    metadata, workflows = command.metadata, t.state.table(StoredWorkflow)
    namespace, name = key = metadata.namespace, metadata.name
    before = workflows.get(key)
    expect_revision(before, command.expected_revision, resource=f"workflow {namespace}/{name}")
    if before is not None and before.spec == command.spec:
        if before.metadata == metadata:
            return t.accepted("unchanged", revision=before.revision)
        t.put(TABLE, replace(before, metadata=metadata, updated_at_ms=t.now_ms))
        return t.accepted("updated")
    if before is None and len(workflows) >= WORKFLOWS_MAX:
        raise ResourceExhausted(f"the limit of {WORKFLOWS_MAX} workflows is reached", reason="TooManyWorkflows")
    kept = (stored for at, stored in t.state.table(WorkflowVersion).items() if at != key or stored.live_runs)
    sizes = [(stored.namespace, len(stored.spec) + len(stored.graph)) for stored in kept]
    kept_bytes = sum(size for _, size in sizes)
    if kept_bytes + len(command.spec) + len(command.graph) > VERSIONS_BYTES_MAX:
        raise ResourceExhausted(
            f"the workflows of the fabric would take more than {VERSIONS_BYTES_MAX // 2**20} MiB",
            reason="TooManyWorkflows",
            remedy="delete workflows, or cancel the runs of old versions",
        )
    why = share_excess(t.state, namespace, sizes, pool=VERSIONS_BYTES_MAX, what="memory for workflows")
    if before is None and not why:
        counts = ((holder, 1) for holder, _ in workflows)
        why = share_excess(t.state, namespace, counts, pool=WORKFLOWS_MAX, what=f"{WORKFLOWS_MAX} workflows")
    if why:
        remedy = "delete workflows, or cancel the runs of old versions"
        raise ResourceExhausted(why, reason="TooManyWorkflows", remedy=remedy)
    generation, created_at_ms = (1, t.now_ms) if before is None else (before.generation + 1, before.created_at_ms)
    version = versions.publish(
        t,
        namespace,
        name,
        generation=generation,
        graph=command.graph,
        spec=command.spec,
        author_role=command.author_role,
    )
    t.put(TABLE, StoredWorkflow(metadata, command.spec, 0, created_at_ms, t.now_ms, generation, version.uid))
    for kind, data in sorted(command.first_records.items()) if before is None else ():
        t.put(RECORDS, EngineRecord(namespace, record_name(version, kind), data))
    return t.accepted("created" if before is None else "updated")


def delete_workflow(t: Transition, command: DeleteWorkflow) -> ApplyResult:
    """Deletes the workflow and retires its version; raises if it is missing or has live runs."""
    namespace, name = key = command.namespace, command.name
    if key not in t.state.table(StoredWorkflow):
        raise NotFound(f"workflow {namespace}/{name} does not exist", reason="WorkflowNotFound")
    kept = t.state.table(WorkflowVersion).values()
    if live := sum(version.live_runs for version in kept if (version.namespace, version.name) == key):
        raise FailedPrecondition(
            f"workflow {namespace}/{name} has live runs: {live}",
            reason="WorkflowInUse",
            remedy=f"wait for them or cancel them; list them with: cloudlessctl get runs -n {namespace}",
        )
    versions.retire(t, namespace, name)
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutWorkflow, put_workflow, since=SCHEMA),
    CommandType(DeleteWorkflow, delete_workflow, since=SCHEMA),
)
