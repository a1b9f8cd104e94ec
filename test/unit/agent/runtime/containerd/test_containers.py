"""The status of containers that an agent finds: created but not started, or exited during another operation."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from pathlib import Path

from cloudless.agent.core import model as m
from cloudless.agent.core import replica
from cloudless.agent.runtime.containerd import containers, labels
from cloudless.agent.runtime.containerd.api import containers_pb2, process_pb2
from cloudless.agent.runtime_api import ContainerState, ContainerView, SandboxView
from cloudless.core.spec import RestartPolicyKind
from cloudless.testing.fakes.supervised import assignment

RECORD = containers_pb2.Container(
    id="job-1.main",
    labels=labels.container_labels("job-1", "main", attempt=0, image_digest="d", started_at_ms=5, stop_signal=""),
)


class Tasks:
    """A fake of containerd's task service, for one container."""

    def __init__(self, task: process_pb2.Process) -> None:
        self.task: process_pb2.Process | None = task
        self.record = containers_pb2.Container()
        self.record.CopyFrom(RECORD)

    async def find(self, _: str) -> containers_pb2.Container:
        return self.record

    async def process(self, _: str) -> process_pb2.Process | None:
        return self.task

    async def add_labels(self, _: str, added: dict[str, str]) -> None:
        self.record.labels.update(added)

    async def delete_task(self, _: str) -> None:
        self.task = None

    async def layer(self, snapshotter: str, key: str) -> None:
        """The container has no writable layer."""


class Device:
    def __init__(self, status: int, **fields: int) -> None:
        self.tasks = Tasks(process_pb2.Process(id=RECORD.id, pid=7, status=status, **fields))
        self.locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.known = containers.Containers(
            self.tasks,  # type: ignore[arg-type]
            [RECORD],
            cgroup_prefix="none",
            log_of=lambda replica, name: Path("/nonexistent", replica, name),
            lock=self.locks.__getitem__,
        )

    async def observe(self) -> ContainerView:
        view = await self.known.observe(self.tasks.record, self.tasks.task)
        assert view is not None
        return view


async def test_created_but_unstarted_job_is_started() -> None:
    """The previous agent was killed between creating and starting it."""
    view = await Device(process_pb2.CREATED).observe()
    assert view.state is ContainerState.CREATED
    job = assignment("job-1", policy=RestartPolicyKind.NEVER)
    state = replica.assigned(job, (), now_ms=1000, wall_ms=10**12)
    seen = m.Observed(SandboxView("job-1", "default", "web", 1, "10.0.0.2", (), (view,)))
    _, effects = replica.step(state, seen, now_ms=1000, wall_ms=10**12, jitter=0.5)
    assert m.StartContainer(job, "main", 0) in effects


async def test_exit_is_seen_while_an_operation_on_its_replica_hangs(monkeypatch) -> None:
    monkeypatch.setattr(containers, "_LOCK_PATIENCE_S", 0.01)
    device = Device(process_pb2.STOPPED, exit_status=3)
    async with device.locks["job-1"]:
        async with asyncio.timeout(10):
            view = await device.observe()
        assert (view.state, view.exit_code) == (ContainerState.EXITED, 3)
        assert device.tasks.task is not None  # only the holder of the lock deletes the task
    assert await device.observe() == view
    assert device.tasks.task is None
    assert await device.observe() == view
