"""Executes the effects of a replica's step and returns the results as events.

Slow work (a runtime operation, a probe, a hook) runs as a task. The core requests at most one operation per container
and one per sandbox. A container is stopped only after new connections are routed elsewhere, and a replica is reported
ready only after its host ports forward to it.

Text from a runtime, registry, probe or hook enters a replica's state only through `_post_redacted`, because the
status, its events and the journal are all derived from that state.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final

import structlog

from cloudless.agent.core import model as m
from cloudless.agent.core.gpu_fence import DEVICE_IN_USE, gpu_obstacle
from cloudless.agent.runtime.variables import REFUSALS
from cloudless.agent.state.status import StatusReports
from cloudless.agent.supervisor.events import announce, count_containers, labels_of
from cloudless.agent.supervisor.freezing import Freezer
from cloudless.agent.supervisor.host_ports import HostPortRouter, has_host_ports
from cloudless.agent.supervisor.operations import OperationRunner
from cloudless.agent.supervisor.probes import Prober
from cloudless.agent.supervisor.resync import Resyncer
from cloudless.agent.supervisor.tracing import ReplicaTrace
from cloudless.agent.supervisor.volumes import Volumes
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus
from cloudless.core.nodes.gpus import uses_devices
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec
from cloudless.observe.replica_text import ReplicaMask

log = structlog.get_logger(__name__)

_HOOK_MARGIN_S: Final = 1.0


@dataclass(slots=True)
class LocalReplica:
    """Describes a replica on this node: its core state and the supervisor's bookkeeping."""

    # Written by the supervisor
    state: m.ReplicaState
    assigned: bool  # in the current assignment set; False: it is being removed
    timer: asyncio.TimerHandle | None = None
    trace: ReplicaTrace = field(default_factory=ReplicaTrace)
    # Written by the replica's effects
    operations_ended: int = 0
    preparing: set[asyncio.Future[Any]] = field(default_factory=set)  # operations waiting for an image
    reported: ReplicaStatus | None = None  # the latest status, reported or about to be


@dataclass(eq=False)
class EffectExecutor:
    """Executes effects for one agent. Event loop only.

    `replicas` is a live view of the node's replicas. `post` delivers an event to a replica, and `remember` journals its
    facts. `drop` is called for an unassigned replica that has been removed. For `runtime_name`, `withdrawn` and
    `routed`, see `Supervisor`.
    """

    replicas: Mapping[str, LocalReplica]
    _: KW_ONLY
    runner: OperationRunner
    prober: Prober
    freezer: Freezer
    resyncer: Resyncer
    port_router: HostPortRouter
    reports: StatusReports
    runtime_name: Callable[[WorkloadSpec], str]
    withdrawn: Callable[[str], Awaitable[None]] | None
    post: Callable[[str, m.Event], None]
    remember: Callable[[str, tuple[m.ContainerFacts, ...]], None]
    drop: Callable[[str], None]
    volumes: Volumes | None = None
    routed: Callable[[], Awaitable[None]] | None = None

    def __post_init__(self) -> None:
        self._tasks = TaskSet()
        self._stepped = asyncio.Event()  # set and cleared immediately, to wake the starts that wait for a GPU

    def carry_out(self, replica_id: str, local: LocalReplica, effects: Iterable[m.Effect]) -> None:
        """Executes or starts the effects of the replica's latest step."""
        state = local.state
        if state.assignment is not None and has_host_ports(state.assignment):
            self.port_router.put(
                replica_id,
                workload=f"{state.assignment.namespace}/{state.assignment.workload}",
                ready=state.phase is ReplicaPhase.READY,
                stopping=state.phase is ReplicaPhase.STOPPING,
            )
        if local.preparing and (state.stopping or state.failed or state.held):
            for preparing in local.preparing:
                preparing.cancel()
        for effect in effects:
            self._carry_out(replica_id, local, effect)
        self.freezer.follow(replica_id)
        self._stepped.set()
        self._stepped.clear()

    async def close(self) -> None:
        """Cancels the work in progress. Containers keep running."""
        await cancel_all(self._tasks)
        await self.freezer.close()

    def _carry_out(self, replica_id: str, local: LocalReplica, effect: m.Effect) -> None:
        """Performs one effect: starts operations and probes as tasks, and reports or saves at once."""
        match effect:
            case m.Observe():
                self.resyncer.mark(replica_id)
            case m.EnsureSandbox() | m.StartContainer() | m.StopContainer() | m.RemoveSandbox():
                self._tasks.spawn(self._operate(replica_id, local, effect))
            case m.RunProbe():
                self._tasks.spawn(self._probe(replica_id, effect))
            case m.RunPreStop():
                self._tasks.spawn(self._pre_stop(replica_id, effect))
            case m.ReportStatus(status):
                local.reported = status
                if status.phase is ReplicaPhase.READY and self._awaits_forwarding(replica_id, local):
                    self._tasks.spawn(self._report_when_served(replica_id, local, status))
                else:
                    self._report(replica_id, local, status)
            case m.ReportGone():
                log.info("replica.gone", **labels_of(replica_id, local.state.assignment))
                self.resyncer.gone(replica_id)
                if local.state.assignment is not None:
                    self.reports.put_gone(replica_id)
                    self.reports.set_assigned(replica_id, local.assigned)
                local.trace.end("Gone")
                if not local.assigned:
                    self.drop(replica_id)
            case m.SaveFacts(facts):
                self.remember(replica_id, facts)
            case m.AnnouncePhase() | m.AnnounceEnd() | m.AnnouncePreStop() | m.AnnounceProbeFailure():
                announce(effect, labels_of(replica_id, local.state.assignment))

    def _post_redacted(self, replica_id: str, event: m.Event, mask: ReplicaMask | None = None) -> None:
        """Posts an event to the replica, with secrets masked in its text.

        `mask` is the one from when a check began, as its result may come after the secrets were removed.
        """
        local = self.replicas.get(replica_id)
        mask = mask or ReplicaMask(replica_id, local.state.assignment if local else None)
        match event:
            case m.OperationFailed() if event.reason in REFUSALS:
                pass  # the message names a variable, and a secret may contain that name
            case m.OperationFailed() | m.ImageAwaited():
                event = replace(event, message=mask.message(event.message))
            case m.ProbeFinished() | m.PreStopFinished():
                event = replace(event, detail="" if event.ok else mask.message(event.detail))
        self.post(replica_id, event)

    def _report(self, replica_id: str, local: LocalReplica, status: ReplicaStatus) -> None:
        """Stores the replica's status report, and updates its trace and the container metrics."""
        assignment = local.state.assignment
        if assignment is not None:
            self.reports.put(replica_id, replace(status, runtime=self.runtime_name(assignment.spec)))
            self.reports.set_assigned(replica_id, local.assigned)
            local.trace.reported(status.phase)
        count_containers(other.state for other in self.replicas.values())

    def _awaits_forwarding(self, replica_id: str, local: LocalReplica) -> bool:
        """Returns whether the replica was last reported as not ready, and its host ports do not forward to it yet."""
        if not has_host_ports(local.state.assignment) or self.port_router.is_forwarded(replica_id):
            return False
        known = self.reports.get(replica_id)
        return known is not None and known.status is not None and known.status.phase is not ReplicaPhase.READY

    async def _report_when_served(self, replica_id: str, local: LocalReplica, status: ReplicaStatus) -> None:
        """Reports Ready once the host ports forward, as clients then send requests immediately. Skipped if a newer
        status was reported meanwhile."""
        await self.port_router.admitted(replica_id)
        if local.reported is status and self.replicas.get(replica_id) is local:
            self._report(replica_id, local, status)

    async def _operate(self, replica_id: str, local: LocalReplica, operation: m.Operation) -> None:
        """Runs a runtime operation after withdrawing traffic or preparing the image, and posts the result."""
        if isinstance(operation, m.StopContainer | m.RemoveSandbox):
            await self.freezer.settled(replica_id)
        if isinstance(operation, m.StopContainer):  # withdraw it from traffic before stopping it
            await self.port_router.withdrawn(replica_id)
            if self.withdrawn is not None:
                await self.withdrawn(replica_id)
        event: m.Event | None = None
        if isinstance(operation, m.StartContainer):
            event = await self._prepare_image(replica_id, local, operation)
        if event is None:
            event = await self.runner.run(replica_id, operation, local.state.assignment, parent=local.trace.parent)
        local.operations_ended += 1
        if self.replicas.get(replica_id) is local:
            self._post_redacted(replica_id, event)

    async def _prepare_image(self, replica_id: str, local: LocalReplica, operation: m.StartContainer) -> m.Event | None:
        """Fetches the image and waits for volumes, GPUs and routes. Returns None once they are ready, or else the
        failure.

        The wait is cancelled if the replica is stopped, held or fails meanwhile.
        """

        def tell(reason: str, message: str) -> None:
            """Posts an `ImageAwaited` event with the reason, if the replica is still current."""
            if self.replicas.get(replica_id) is local:
                self._post_redacted(replica_id, m.ImageAwaited(operation.container, reason, message))

        async def prepare() -> m.OperationFailed | None:
            """Prepares the image, then waits for volumes, GPUs and routes; returns the failure, if any."""
            failure = await self.runner.prepare_image(operation, tell=tell, parent=local.trace.parent)
            if failure is None and operation.assignment.volumes and self.volumes is not None:
                await self.volumes.admit(lambda: local.state.assignment, tell=tell)
            if failure is None and uses_devices(operation.assignment.spec):
                await self._await_gpus(operation.assignment, tell)
            if failure is None and operation.assignment.spec.depends_on and self.routed is not None:
                await self.routed()  # a dependency may have become ready a moment ago
            return failure

        preparing = asyncio.ensure_future(prepare())
        local.preparing.add(preparing)
        try:
            await asyncio.wait([preparing])
        finally:
            local.preparing.discard(preparing)
            await cancel_all([preparing])
        if preparing.cancelled():
            return m.OperationFailed(
                operation.container, "StartGivenUp", "the start is no longer needed", ambiguous=False
            )
        return preparing.result()

    async def _await_gpus(self, assignment: Assignment, tell: Callable[[str, str], None]) -> None:
        """Waits until no other replica blocks the GPUs, passing each obstacle and its end to `tell`."""
        told = ""
        while (obstacle := gpu_obstacle(assignment, (local.state for local in self.replicas.values()))) or told:
            if obstacle == told:
                await self._stepped.wait()
            else:
                told = obstacle
                tell(obstacle and DEVICE_IN_USE, obstacle)

    async def _probe(self, replica_id: str, check: m.RunProbe) -> None:
        """Runs one probe and posts its redacted result, unless the replica has no assignment."""
        local = self.replicas.get(replica_id)
        assignment = local.state.assignment if local else None
        if assignment is None:
            return
        mask = ReplicaMask(replica_id, assignment)
        ok, detail = await self.prober(replica_id, assignment, check)
        self._post_redacted(replica_id, m.ProbeFinished(check.container, check.attempt, check.kind, ok, detail), mask)

    async def _pre_stop(self, replica_id: str, hook: m.RunPreStop) -> None:
        """Runs the pre-stop hook with a timeout once any freezing has settled, and posts its result."""
        local = self.replicas.get(replica_id)
        assignment = local.state.assignment if local else None
        if assignment is None:
            return
        mask = ReplicaMask(replica_id, assignment)
        await self.freezer.settled(replica_id)
        ok: bool | None = False
        detail = "no time was left to run the hook"
        with contextlib.suppress(TimeoutError):  # bounds the wait for a slot; the prober times the hook itself
            async with asyncio.timeout(hook.probe.timeout_ms / 1000 + _HOOK_MARGIN_S):
                ok, detail = await self.prober(replica_id, assignment, hook)
        self._post_redacted(replica_id, m.PreStopFinished(hook.container, hook.attempt, ok, detail), mask)
