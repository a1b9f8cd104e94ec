"""Runs one operation of the core on the runtime, with a concurrency limit and a timeout, and reports the result."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

import structlog
from opentelemetry import trace

from cloudless.agent import metrics
from cloudless.agent.core import model as m
from cloudless.agent.runtime.sources import check_config_maps
from cloudless.agent.runtime_api import KeepsFiles, Runtime, Sandbox, VolumesRequested
from cloudless.core.model import Assignment
from cloudless.core.replacing import replace
from cloudless.core.spec import all_containers
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound
from cloudless.host.file_errors import explained
from cloudless.observe import tracing

log = structlog.get_logger(__name__)
_tracer = trace.get_tracer("cloudless.agent")

_TIMEOUT_S: Final = 120.0
# Stops have their own limit: waiting for a container to exit costs nothing, and must not block starts.
_STOPS_AT_ONCE: Final = 64
# A new sandbox mostly waits for the packet filter, and all that wait share one update of it.
_SANDBOXES_AT_ONCE: Final = 32

type BeforeRemoval = Callable[[Assignment], Awaitable[None]]
"""Awaited before a sandbox is removed, outside the slots. It must finish in bounded time, and must not raise."""


def sandbox_of(assignment: Assignment) -> Sandbox:
    return Sandbox(
        assignment.replica_id,
        assignment.namespace,
        assignment.workload,
        assignment.generation,
        assignment.spec,
        assignment.signatures,
        assignment.name,
        assignment.labels,
        assignment.volumes,
        assignment.config_maps,
        image_digests=assignment.image_digests,
        host_grant=assignment.host_grant,
        gpus=assignment.gpus,
        granted_paths=assignment.granted_paths,
        more_capabilities=assignment.more_capabilities,
        unsandboxed=assignment.unsandboxed,
        keeps_layers=assignment.keeps_layers,
        files_id=assignment.files_id,
        requests_volumes=assignment.requests_volumes,
    )


class RunRecorder(Protocol):
    """Preserves the containers' logs across their runs. `logs.recorder` explains the methods."""

    async def starting(self, replica_id: str, container: str, attempt: int) -> None: ...
    def started(self, replica_id: str, container: str) -> None: ...
    async def removing(self, replica_id: str, assignment: Assignment | None) -> None: ...


@dataclass(eq=False)
class OperationRunner:
    """Runs at most `operations_at_once` operations at a time. Stops and new sandboxes have their own limits."""

    runtime: Runtime
    _: KW_ONLY
    operations_at_once: int
    log_recorder: RunRecorder | None = None
    before_removal: BeforeRemoval | None = None

    def __post_init__(self) -> None:
        self._slots = asyncio.Semaphore(self.operations_at_once)
        self._stops = asyncio.Semaphore(_STOPS_AT_ONCE)
        self._sandboxes = asyncio.Semaphore(_SANDBOXES_AT_ONCE)

    async def run(
        self, replica_id: str, operation: m.Operation, assignment: Assignment | None, *, parent: str | None = None
    ) -> m.Event:
        """Runs the operation and returns its result as an event. Raises only on cancellation. For `parent`, here and
        below, see `tracing.span`."""
        name = {
            m.EnsureSandbox: "prepare",
            m.StartContainer: "start",
            m.StopContainer: "stop",
            m.RemoveSandbox: "remove",
        }[type(operation)]
        container = operation.container if isinstance(operation, m.StartContainer | m.StopContainer) else ""
        slots, timeout_s = self._slots, _TIMEOUT_S
        if isinstance(operation, m.StopContainer):
            slots, timeout_s = self._stops, _TIMEOUT_S + operation.grace_ms / 1000
        elif isinstance(operation, m.EnsureSandbox):
            slots = self._sandboxes
        attributes = {"replica": replica_id, "container": container}
        if isinstance(operation, m.RemoveSandbox) and assignment is not None and self.before_removal is not None:
            await self.before_removal(assignment)
        async with slots:
            started_s = time.perf_counter()
            with tracing.span(_tracer, f"container.{name}", attributes, parent=parent) as span:
                try:
                    async with asyncio.timeout(timeout_s):
                        event = await self._call(replica_id, operation, assignment)
                except Exception as error:
                    event = _failure(error, operation, container)
                if isinstance(event, m.OperationFailed):
                    span.set_status(trace.StatusCode.ERROR, event.reason)
            metrics.OPERATION_SECONDS.labels(name).observe(time.perf_counter() - started_s, tracing.exemplar(span))
        failed = isinstance(event, m.OperationFailed)
        metrics.OPERATIONS.labels(name, "failed" if failed else "ok").inc()
        labels = {"replica": replica_id, "workload": assignment.workload if assignment else "", "container": container}
        if isinstance(event, m.OperationFailed):
            log.warning(f"container.{name}_failed", reason=event.reason, cause=event.message, **labels)
        elif isinstance(operation, m.StartContainer):
            log.info("container.started", attempt=operation.attempt, **labels)
        elif isinstance(operation, m.StopContainer):
            log.info("container.stopped", reason=operation.cause, **labels)
        return event

    async def prepare_image(
        self, operation: m.StartContainer, *, tell: Callable[[str, str], None], parent: str | None = None
    ) -> m.OperationFailed | None:
        """Fetches the container's image, without a time limit and outside the slots. Returns None on success. Raises
        only on cancellation."""
        assignment, name = operation.assignment, operation.container
        container = next(item for item in all_containers(assignment.spec) if item.name == name)
        try:
            with tracing.span(_tracer, "container.image", {"container": name}, parent=parent):
                check_config_maps(sandbox_of(assignment), container)
                note = await self.runtime.prepare_image(sandbox_of(assignment), container, tell=tell)
        except CloudlessError as error:
            log.warning(
                "container.image_awaited",
                replica=assignment.replica_id,
                container=name,
                reason=error.reason,
                cause=error.message,
            )
            return m.OperationFailed(name, error.reason, error.message, ambiguous=False, for_image=True)
        except Exception as error:
            log.error("operation.broke", operation="PrepareImage", container=name, exc_info=error)
            return m.OperationFailed(name, "RuntimeError", f"{type(error).__name__}: {error}", ambiguous=False)
        if note:
            tell(m.IMAGE_NOTED, note)
        return None

    async def _call(self, replica_id: str, operation: m.Operation, known: Assignment | None) -> m.Event:
        """Performs the operation on the runtime, and returns the event that reports its success."""
        runtime = self.runtime
        match operation:
            case m.EnsureSandbox(assignment):
                return m.SandboxReady(await runtime.ensure_sandbox(sandbox_of(assignment)))
            case m.StartContainer(assignment, name, attempt):
                container = next(item for item in all_containers(assignment.spec) if item.name == name)
                if self.log_recorder is not None:
                    await self.log_recorder.starting(replica_id, name, attempt)
                if known is not None:  # config maps and labels may have changed during a long pull
                    assignment = replace(assignment, config_maps=known.config_maps, labels=known.labels)
                view = await runtime.start_container(sandbox_of(assignment), container, attempt=attempt)
                if self.log_recorder is not None:
                    self.log_recorder.started(replica_id, name)
                return m.ContainerStarted(view)
            case m.StopContainer(name, grace_ms, _):
                await runtime.stop_container(replica_id, name, grace_ms=grace_ms)
                return m.ContainerStopped(name)
            case m.RemoveSandbox(frees_space):
                if self.log_recorder is not None:
                    await self.log_recorder.removing(replica_id, known)
                await self._remove(replica_id, known.files_id if known else "", frees_space=frees_space)
                return m.SandboxRemoved()

    async def _remove(self, replica_id: str, files_id: str, *, frees_space: bool) -> None:
        """Removes the sandbox. With a `files_id`, its files stay for a successor unless the space is needed."""
        runtime, stays = self.runtime, bool(files_id) and not frees_space
        if stays and isinstance(runtime, KeepsFiles):
            await runtime.set_files_aside(replica_id, files_id)
        await runtime.remove_sandbox(replica_id)
        if not stays and isinstance(runtime, KeepsFiles):
            await runtime.discard_files(files_id or replica_id)


def _failure(error: Exception, operation: m.Operation, container: str) -> m.Event:
    """Converts the exception of an operation into the event for the core."""
    if isinstance(error, NotFound) and isinstance(operation, m.StopContainer):
        return m.ContainerStopped(container)  # nothing to stop; the next observation updates the state
    if isinstance(error, VolumesRequested):
        return m.OperationFailed(container, error.reason, error.message, ambiguous=False, requested_volumes=error.paths)
    if isinstance(error, CloudlessError):
        permanent = isinstance(error, InvalidArgument) and not isinstance(operation, m.StopContainer | m.RemoveSandbox)
        definite = isinstance(error, FailedPrecondition | InvalidArgument)
        return m.OperationFailed(container, error.reason, error.message, permanent, ambiguous=not definite)
    if isinstance(error, TimeoutError):
        return m.OperationFailed(container, "RuntimeTimeout", "the runtime did not respond in time")
    if isinstance(error, OSError) and error.filename and (known := explained(error)) is not None:
        return m.OperationFailed(container, known.reason, known.message)
    log.error("operation.broke", operation=type(operation).__name__, container=container, exc_info=error)
    return m.OperationFailed(container, "RuntimeError", f"{type(error).__name__}: {error}")
