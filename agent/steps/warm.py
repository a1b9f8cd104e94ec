"""Follows the node's replicas, and has `batches` feed the warm ones. Most nodes never load that package."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from cloudless.agent.core.pressure import Resource
from cloudless.agent.runtime.oom_order import OomOrder
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.state.status import StatusReports
from cloudless.api.v1.session_pb2 import ItemOutputOpen
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import ResourceAmounts

if TYPE_CHECKING:
    from cloudless.agent.steps.batches.feeders import Feeders
    from cloudless.agent.steps.batches.item_watch import Gauges
    from cloudless.agent.steps.batches.transfers import Sharing
    from cloudless.batch.core.batches import Item

_RUNNING: Final = (ReplicaPhase.RUNNING, ReplicaPhase.READY)


class Replicas(Protocol):
    """Declares the part of the supervisor that `WarmReplicas` uses."""

    reports: StatusReports

    def assignment(self, replica_id: str) -> Assignment | None: ...

    def is_frozen(self, replica_id: str) -> bool: ...


@dataclass(eq=False)
class WarmReplicas:
    """Runs a feeder for each warm replica. Event loop only. The functions are those of `Feeders`."""

    runtime: Runtime
    _: KW_ONLY
    call: Callable[[str, str, Any], Awaitable[Any]]
    lent: Callable[[], ResourceAmounts]
    on_done: Callable[[str], None]
    read_object: Callable[[Assignment, Item, Path, Sequence[str]], Awaitable[None]]
    gauges: Callable[[], Gauges]
    evict: Callable[[str, str], object]
    sharing: Callable[[], Sharing]

    def __post_init__(self) -> None:
        self._feeding: dict[str, asyncio.Task[None]] = {}
        self._active: set[str] = set()

    @cached_property
    def _feeders(self) -> Feeders:
        from cloudless.agent.steps.batches.feeders import Feeders

        is_active = self._active.__contains__
        return Feeders(
            self.runtime,
            call=self.call,
            lent=self.lent,
            is_active=is_active,
            on_done=self.on_done,
            read_object=self.read_object,
            gauges=self.gauges(),
            evict=self.evict,
            sharing=self.sharing(),
        )

    async def run(self, replicas: Replicas) -> None:
        """Starts, updates and ends the feeders as the replicas change, until cancelled."""
        version, order = 0, OomOrder(self.runtime)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(order.run())
            while True:
                await replicas.reports.wait_beyond(version)
                changed, version = replicas.reports.since(version), replicas.reports.version
                for report in changed:
                    replica_id, assignment = report.replica_id, replicas.assignment(report.replica_id)
                    is_batch = assignment is not None and assignment.spec.batch is not None
                    has_processes = not report.gone and any(
                        container.state == "running" for container in report.status.containers
                    )
                    order.note(replica_id, is_batch=is_batch, has_processes=has_processes)
                    if report.gone or assignment is None or not is_batch:
                        self._end(replica_id)
                        continue
                    runs = report.status.phase in _RUNNING and all(
                        container.state == "running" for container in report.status.containers
                    )
                    is_active = runs and not assignment.stopping and not replicas.is_frozen(replica_id)
                    (self._active.add if is_active else self._active.discard)(replica_id)
                    if runs and replica_id not in self._feeding:
                        self._feeding[replica_id] = tasks.create_task(self._feeders.feed(assignment, report.status))
                    self._feeders.changed(replica_id)

    def has_items(self, replica_id: str) -> bool:
        return replica_id in self._feeding and self._feeders.has_items(replica_id)

    async def evicting(self, replica_id: str, resource: Resource) -> None:
        """Fails the item that has caused a replica's eviction under pressure. Call it before that eviction."""
        if replica_id in self._feeding:
            await self._feeders.evicting(replica_id, resource)

    def output(self, assignment: Assignment, asked: ItemOutputOpen) -> AsyncGenerator[bytes]:
        """Returns a stream of the masked output of an item that has not ended. Raises NotFound (ItemNotRunning)."""
        return self._feeders.output(assignment, asked)

    async def removing(self, assignment: Assignment) -> None:
        """Delivers a replica's finished items and checkpoints, and ends its feeder, before the sandbox is removed."""
        if (task := self._feeding.get(assignment.replica_id)) is not None:
            self._active.discard(assignment.replica_id)
            await self._feeders.drain(assignment.replica_id)
            self._end(assignment.replica_id)
            await asyncio.wait([task])

    def _end(self, replica_id: str) -> None:
        """Marks a replica as inactive, and cancels the task that feeds it."""
        self._active.discard(replica_id)
        if (task := self._feeding.pop(replica_id, None)) is not None:
            task.cancel()
