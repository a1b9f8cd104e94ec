"""A simulated agent's captures, restores, prunes and rounds. The agent's own rules decide when each may run; the files
are the lists of writes that `transfers.TransferChecks` keeps."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING, Final

from cloudless.agent.supervisor.volumes import Volumes
from cloudless.coordinator.volumes.snapshots.task_api import report_entry
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import VolumeTask, VolumeTaskState, VolumeTaskStatus
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.persistent.transfers import TransferChecks

_FAILURES: Final = 0.04  # the share of tasks that fail
_REPORT_S: Final = 0.3


class SimTasks:
    """Within the agent's process."""

    def __init__(self, agent: SimAgent, volumes: Volumes, checks: TransferChecks, rng: random.Random) -> None:
        self._agent, self._volumes, self._checks, self._rng = agent, volumes, checks, rng

    async def run(self) -> None:
        running: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                for task_id in sorted(running.keys() - self._volumes.tasks.keys()):
                    running.pop(task_id).cancel()
                for task in self._volumes.tasks.values():
                    if task.id not in running:
                        running[task.id] = group.create_task(self._serve(task))
                await self._volumes.changed()

    async def _serve(self, task: VolumeTask) -> None:
        try:
            status = VolumeTaskStatus(task.id, VolumeTaskState.DONE, root=await self._work(task))
            if task.send is not None:  # only the receiver reports success
                return
        except FailedPrecondition as error:
            status = VolumeTaskStatus(task.id, VolumeTaskState.FAILED, reason=error.reason, message=error.message)
        while True:
            await self._report(task, status)
            await asyncio.sleep(_REPORT_S)
            task = self._volumes.tasks.get(task.id, task)  # only now, as if the first report had been slow

    async def _work(self, task: VolumeTask) -> str:
        """Returns the root of a capture or an upload."""
        while self._volumes.task_obstacle(task):
            await self._volumes.changed()
        root = self._checks.capture(task) if task.capture is not None else ""
        if task.send is not None:
            self._checks.send(task)
        files = None
        while task.receive is not None and task.receive.from_node and (files := self._checks.sent(task)) is None:
            await self._checks.next_send()
        await asyncio.sleep(self._rng.choice((0.05, 0.2, 0.2, 1.5) if files is None else (0.05, 0.2, 1.5, 6.0)))
        await self._report(task, VolumeTaskStatus(task.id, VolumeTaskState.RUNNING, "copying", 1, 2))
        if self._rng.random() < _FAILURES:
            raise FailedPrecondition("the repository is out of reach", reason="Simulated")
        if task.upload is not None:
            root = self._checks.upload(task)
        elif task.restore is not None:
            self._checks.restore(task)
        elif task.check is not None:
            self._checks.check(task)
        elif files is not None:
            self._checks.receive(task, files)
        elif task.prune is not None:
            self._checks.prune(task)
        return root

    async def _report(self, task: VolumeTask, status: VolumeTaskStatus) -> None:
        """To any coordinator in reach, which may lag behind."""
        world, agent = self._agent.world, self._agent
        reached = [each for each in world.up() if world.both_ways(agent.name, each.name)]
        there = self._rng.choice(reached) if reached else None
        if there is None or there.process is None or (store := there.store) is None:
            return
        status = replace(status, epoch=task.capture.epoch if task.capture else 0)

        async def handle() -> None:
            if command := report_entry(store.snapshot.state, agent.identity, status, now_ms=store.now_ms()):
                await store.propose(command, actor=f"node/{agent.identity}")

        try:
            await world.loop.ask(there.process, handle, timeout_s=2.0)
        except (CloudlessError, TimeoutError, ConnectionError) as error:
            world.note(f"{agent.name}: {task.id} not reported: {error!r}")
