"""Finds what blocks a run's jobs and called runs. The run itself shows their steps only as running."""

import contextlib
import itertools
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import batch_pb2, control_pb2, trigger_pb2, workflow_pb2
from cloudless.batch.core.batches import CLIENT_AWAY
from cloudless.batch.nodes import idleness
from cloudless.core.batch import FROZEN
from cloudless.ctl.app import App
from cloudless.ctl.resources.replica.status import away, replica_status
from cloudless.ctl.resources.run import calls, status
from cloudless.errors import CloudlessError
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2, types_pb2

_SHOWN: Final = 5
_CALLED_RUNS_MAX: Final = 10  # limit on runs read
_CAUSE_CHARS: Final = 300


def of(app: App, run: run_pb2.WorkflowRun) -> list[str]:
    """Describes what holds up the run. API errors are ignored, because this only supplements the run's status."""
    found: list[str] = []
    with contextlib.suppress(CloudlessError):
        found += [*_of_jobs(app, run), *_of_batch(app, run)]
        called = _called(run)
        for id in itertools.islice(called, _CALLED_RUNS_MAX):
            child = calls.call(app, rpc.GetWorkflowRun, id).run
            found += (f"in run/{id}, {hint}" for hint in (*status.hints(app, child), *_of_jobs(app, child)))
            called += _called(child)
    return found[:_SHOWN]


def is_behind_others(app: App, run: run_pb2.WorkflowRun) -> bool:
    """Returns whether the workflow has more runs than `maxActiveRuns`. Each run is queued for a moment, also below
    that."""
    with contextlib.suppress(CloudlessError):
        workflow = workflow_pb2.GetWorkflowRequest(namespace=run.namespace, name=run.workflow)
        limit = rpc.GetWorkflow(app.client, workflow).workflow.spec.max_active_runs
        triggers = trigger_pb2.GetTriggersRequest(namespace=run.namespace, workflow=run.workflow)
        found = rpc.GetTriggers(app.client, triggers).triggers
        return bool(found.active_runs + found.queued_runs > limit)
    return False


def _called(run: run_pb2.WorkflowRun) -> list[int]:
    """Returns the ids of the runs that this run is calling."""
    return [token.child for token in run.tokens if token.child]


def _of_batch(app: App, run: run_pb2.WorkflowRun) -> list[str]:
    """Describes why each node takes none of the run's queued batch items; empty if any node does. Items that
    have started may wait for the client."""
    statuses = {token.status for token in run.tokens if token.executor == "batch"}
    if not statuses:
        return []
    request = batch_pb2.ListBatchNodesRequest(namespace=run.namespace, workflow=run.workflow)
    nodes = rpc.ListBatchNodes(app.client, request).nodes
    if waiting := [entry.node for entry in nodes if entry.items and entry.message == CLIENT_AWAY]:
        return [f"items on {listed(waiting)} wait for a file: {CLIENT_AWAY}"]
    if "queued" not in statuses or any(not entry.reason for entry in nodes):
        return []
    return [idleness(entry.node, status.cut(entry.message or entry.reason, _CAUSE_CHARS)) for entry in nodes]


def _of_jobs(app: App, run: run_pb2.WorkflowRun) -> list[str]:
    """Describes each job of the run that is not placed, is frozen, or is stuck before its start."""
    steps = {
        f"{run.id}-{token.id}-{token.attempt}": token.step
        for token in run.tokens
        if token.executor == "job" and token.status == "running"
    }
    if not steps:
        return []
    options = control_pb2.ListOptions(namespace=run.namespace, label_selector=f"cloudless.dev/run={run.id}")
    request = control_pb2.ListReplicasRequest(options=options)
    replicas, _ = rpc.ListReplicas.pages(app.client, request)
    found, unreachable = {}, away(app, replicas)
    for replica in replicas:
        step = steps.get("-".join(replica.workload.split("-")[-3:]))  # a job's name ends with these numbers
        if step is not None and (cause := _cause(replica, replica_status(replica, unreachable))):
            found[step] = f"the job of {step} is {status.cut(cause, _CAUSE_CHARS)}"
    return list(found.values())


def _cause(replica: types_pb2.Replica, state: str) -> str:
    """Returns why a job's replica makes no progress; empty if no cause is known."""
    if not replica.node_id:
        return replica.placement.summary and f"not placed: {replica.placement.summary}"
    if replica.status.reason == FROZEN:
        return f"frozen while node {replica.node_id} is paused; that time does not count for its timeout"
    if not (state.startswith(("Pending", "Preparing", "Starting", "Unknown")) and "(" in state):
        return ""
    message = replica.status.message or next(
        (container.message for container in replica.status.containers if container.message), ""
    )
    return f"{state} on node {replica.node_id}" + (f": {message}" if message else "")
