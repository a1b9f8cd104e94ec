"""Finds the log of an attempt: on its node while its job exists, and afterwards in the coordinators' table."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.step_job_pb2 import GetStepLogsResponse
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.channels import (
    frames,
)
from cloudless.coordinator.rpc.services.workload.logs_exec import ALL_LINES
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.jobs.item_output import output_of
from cloudless.coordinator.workflows.jobs.jobs import job_name
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.core.model import NodeState, Replica
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.workflow.engine.model.graph import Executor
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Status
from cloudless.workflow.engine.payloads.redaction import LogRedactor

if TYPE_CHECKING:
    from cloudless.api.v1 import step_job_pb2

_POLL_S: Final = 0.25
_LATEST: Final = (
    f"SELECT node, token, attempt FROM {tables.HISTORY.name} WHERE run = ? AND type = ? "  # noqa: S608 (a constant)
    "AND ? IN ('', node) AND ? IN (0, token) AND ? IN (0, attempt) ORDER BY sequence DESC LIMIT 1"
)


class _Attempt(NamedTuple):
    namespace: str
    run: int
    token: int
    number: int
    job: str
    redact: tuple[str, ...]
    is_item: bool  # of a batch, so it has no job


class _Stored(NamedTuple):
    """Holds the columns of `tables.STEP_LOGS` after its key."""

    container: str
    tail: bytes
    omitted_bytes: int
    url: str
    node_id: str
    replica_id: str


async def step_logs(backend: Backend, request: step_job_pb2.GetStepLogsRequest) -> AsyncIterator[GetStepLogsResponse]:
    """Yields the redacted log of the attempt that a GetStepLogsRequest names. Raises NotFound (RunNotFound,
    StepNotFound, AttemptNotFound, ContainerNotFound) or FailedPrecondition (NotAJobStep)."""
    if min(request.token, request.attempt, request.tail_lines) < 0 or not (request.step or request.token):
        raise InvalidArgument("a step or a token is required, and no number may be negative", reason="BadLogsRequest")
    attempt = await backend.store.tables.read(lambda view: _find(view, request))
    redactor = LogRedactor(attempt.redact)
    if attempt.is_item:
        source = output_of(backend, attempt.namespace, request, token_id=attempt.token, attempt=attempt.number)
    else:
        source = _pieces(backend, attempt, request)
    async with contextlib.aclosing(source) as pieces:
        async for piece in pieces:
            data, note = (redactor.feed(piece), "") if isinstance(piece, bytes) else (b"", piece)
            yield GetStepLogsResponse(data=data, note=note, token=attempt.token, attempt=attempt.number)
    if rest := redactor.feed(b"", last=True):
        yield GetStepLogsResponse(data=rest, token=attempt.token, attempt=attempt.number)


def _find(view: View, request: step_job_pb2.GetStepLogsRequest) -> _Attempt:
    """Returns the latest attempt that matches the request. Raises NotFound or FailedPrecondition."""
    namespace, row = namespace_or_default(request.namespace), view.get(tables.RUNS, (request.run,))
    run = StoredRun(*row) if row else None
    version = view.get(tables.VERSIONS, (run.version,)) if run else None
    if run is None or version is None or run.namespace != namespace:
        raise NotFound(f"run {request.run} was not found in namespace {namespace[:63]}", reason="RunNotFound")
    graph = graph_of(WorkflowVersion(*version[:5]))
    nodes = graph.nodes
    if request.step and request.step not in nodes:
        raise NotFound(f"workflow {run.workflow} has no step {request.step[:80]!r}", reason="StepNotFound")
    found = view.query(_LATEST, (run.id, Type.ATTEMPT_STARTED.value, request.step, request.token, request.attempt))
    node = nodes.get(found[0][0] if found else request.step or None)  # type: ignore[arg-type]
    executor = node.work.executor if node is not None and node.work is not None else None
    if node is not None and executor not in (Executor.JOB, Executor.BATCH):
        raise FailedPrecondition(f"step {node.id} is not a job, so it has no log", reason="NotAJobStep")
    if not found:
        what = f"step {request.step}" if request.step else f"task {request.token}"
        which = f"has no attempt {request.attempt}" if request.attempt else "has not started"
        raise NotFound(f"{what} of run {run.id} {which}", reason="AttemptNotFound")
    step, token, number = found[0]
    job = job_name(run.workflow, step, run=run.id, token=token, attempt=number)
    return _Attempt(namespace, run.id, token, number, job, graph.definition.redact, executor is Executor.BATCH)


async def _pieces(
    backend: Backend, attempt: _Attempt, request: step_job_pb2.GetStepLogsRequest
) -> AsyncGenerator[bytes | str]:
    """Yields a job's log from the table or from its node, and notes for the user about why it is missing."""
    told = ""
    while True:
        # The state first: a node saves the log before its replica is removed.
        replica, running = _replica(backend, attempt), _is_running(backend, attempt)
        if (
            stored := await backend.store.tables.read(lambda view: _stored(view, attempt, request.container))
        ) is not None:
            async for piece in _finished(backend, attempt, stored, request):
                yield piece
            return
        if replica is not None and _has_started(replica) and _is_ready(backend, replica.node_id):
            try:
                async for data in _from_node(backend, replica.node_id, replica.id, attempt.namespace, request):
                    yield data
                return
            except NotFound as error:
                if error.reason == "ContainerNotFound":
                    raise
                if _replica(backend, attempt) != replica:
                    continue
        if (note := _missing_log_reason(backend, replica, running=running)) != told:
            yield (told := note)
        if not (request.follow and running):
            return
        await asyncio.sleep(_POLL_S)


def _replica(backend: Backend, attempt: _Attempt) -> Replica | None:
    """Returns the replica of the attempt's job, or None if the job or its replica does not exist."""
    job = backend.state.workloads.get((attempt.namespace, attempt.job))
    if job is None or job.spec.step is None:
        return None
    return next(iter(backend.state.replicas_of(attempt.namespace, attempt.job)), None)


def _has_started(replica: Replica) -> bool:
    return any(container.started_at_ms for container in replica.status.containers)


def _is_running(backend: Backend, attempt: _Attempt) -> bool:
    """Returns whether the run is live and its token is running this very attempt."""
    live = engine_of(backend).live(attempt.namespace, attempt.run)
    token = None if live is None else live[1].tokens.get(attempt.token)
    return token is not None and (token.status, token.attempt) == (Status.RUNNING, attempt.number)


def _is_ready(backend: Backend, node_id: str) -> bool:
    node = backend.state.nodes.get(node_id)
    return node is not None and node.state is NodeState.READY


def _missing_log_reason(backend: Backend, replica: Replica | None, *, running: bool) -> str:
    """Returns a message that explains why the attempt's log is not available."""
    if replica is not None and replica.node_id and not _is_ready(backend, replica.node_id):
        return f"the log is on node {replica.node_id}, which is unreachable"
    if not running:
        return "this attempt has no log: its job never started, or its node was lost"
    if replica is None:
        return "the job is not created yet; a quota of workloads may be full"
    cause = replica.status.message or replica.status.reason if replica.node_id else replica.placement.summary
    return "the job has not started" + (f": {cause}" if cause else " yet")


def _stored(view: View, attempt: _Attempt, container: str) -> _Stored | None:
    """Returns a container's stored log tail (by default the first one's), or None if the attempt has stored none."""
    start, stop = (attempt.run, attempt.token, attempt.number), (attempt.run, attempt.token, attempt.number + 1)
    logs = [_Stored(*row[4:]) for row in view.scan(tables.STEP_LOGS, start=start, stop=stop)]
    found = next((log for log in logs if container in ("", log.container)), None)
    if logs and found is None:
        remedy = f"it has {', '.join(log.container for log in logs)}"
        raise NotFound(f"the step has no container {container[:80]!r}", reason="ContainerNotFound", remedy=remedy)
    return found


async def _finished(
    backend: Backend, attempt: _Attempt, log: _Stored, request: step_job_pb2.GetStepLogsRequest
) -> AsyncIterator[bytes | str]:
    """Yields the log of an ended attempt: the stored tail, or the node's whole copy if the tail is not enough."""
    lines = log.tail.splitlines(keepends=True)
    if log.omitted_bytes and not 0 < request.tail_lines < len(lines):
        sent = False
        try:  # nodes keep the logs of removed replicas for a while
            if _is_ready(backend, log.node_id):
                async for data in _from_node(backend, log.node_id, log.replica_id, attempt.namespace, request):
                    sent = True
                    yield data
        except NotFound, Unavailable:
            if sent:
                raise
        if sent:
            return
        whole = f"the whole log is {log.url}" if log.url else "set the workflow's spec.bucket to keep whole logs"
        yield f"the first {log.omitted_bytes:,} bytes are not shown; {whole}"
    yield b"".join(lines[-request.tail_lines :])


async def _from_node(
    backend: Backend, node_id: str, replica_id: str, namespace: str, request: step_job_pb2.GetStepLogsRequest
) -> AsyncIterator[bytes]:
    """Yields the replica's log data, streamed from its node over a channel."""
    asked = session_pb2.LogsOpen(
        replica_id=replica_id,
        namespace=namespace,
        container=request.container,
        follow=request.follow,
        tail_lines=request.tail_lines or ALL_LINES,
    )
    async with await backend.hub.open_channel(node_id, session_pb2.OpenChannel(logs=asked)) as channel:
        async for frame in frames(channel):
            if frame.log.data:
                yield frame.log.data
