"""Replicas on a real containerd, driven through the runtime without an agent."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.fixtures.containerd import AgentPlace
from cloudless.testing.waiting import eventually


class Replicas:
    """Starts containers and reads their output. `runtime` is for everything else."""

    def __init__(self, place: AgentPlace) -> None:
        self.place = place
        self.runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())

    async def start(self, sandbox: Sandbox, container: str = "main", *, attempt: int = 0) -> None:
        await self.runtime.ensure_sandbox(sandbox)
        (wanted,) = [each for each in sandbox.spec.containers if each.name == container]
        await self.runtime.start_container(sandbox, wanted, attempt=attempt)

    async def run(self, sandbox: Sandbox, container: str = "main", *, attempt: int = 0) -> str:
        """The output of one attempt, after it has exited."""
        log = self.runtime.log_path(sandbox.replica_id, container)
        before = len(log.read_text()) if log.exists() else 0
        await self.start(sandbox, container, attempt=attempt)
        await self.exit_code(sandbox, container)
        return log.read_text()[before:]

    async def exec(self, sandbox: Sandbox, script: str, container: str = "main") -> str:
        """The output of a shell script in a running container."""
        session = await self.runtime.exec(ExecRequest(sandbox.replica_id, container, ("/bin/sh", "-c", script)))
        try:
            return b"".join([data async for _, data in session.output()]).decode()
        finally:
            await session.close()

    async def logged(self, sandbox: Sandbox, text: str, container: str = "main", *, times: int = 1) -> str:
        """The log, once it contains `text` that often."""
        log = self.runtime.log_path(sandbox.replica_id, container)
        return str(await eventually(log.read_text, lambda written: written.count(text) >= times))

    async def exit_code(self, sandbox: Sandbox, container: str = "main") -> int | None:
        """Waits for the container to exit."""
        return (await exited_container(self.runtime, sandbox.replica_id, container)).exit_code


@asynccontextmanager
async def running_replicas(place: AgentPlace, *archives: Path) -> AsyncIterator[Replicas]:
    """A started runtime with these images. Afterwards, checks that removing its replicas leaves nothing behind."""
    replicas = Replicas(place)
    await replicas.runtime.start()
    try:
        for archive in archives:
            await replicas.runtime.import_image(archive)
        yield replicas
        for view in await replicas.runtime.list():
            await replicas.runtime.remove_sandbox(view.replica_id)
            await replicas.runtime.discard_files(view.replica_id)
        assert place.replica_leftovers() == []
    finally:
        await replicas.runtime.close()
        await place.purge()
    assert place.leftovers() == []
