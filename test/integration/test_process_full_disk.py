"""The process runtime on a full disk: exits are recorded, and the container that filled it can be removed."""

import errno
import os
import signal
import subprocess
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.runtime.process import records, state
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import Unavailable
from cloudless.testing.containers.exits import exited_container

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounts a small disk")


@pytest.fixture
def disk(tmp_path):
    """A disk of 2 MiB."""
    folder = tmp_path / "disk"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", str(folder)], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


@pytest_asyncio.fixture
async def runtime(disk):
    runtime = ProcessRuntime(disk / "process", clock=SystemClock(), root=Path("/nonexistent"))
    await runtime.start()
    try:
        yield runtime
    finally:
        await runtime.purge()


async def start(runtime, replica, script):
    container = Container(name="main", process=("/bin/busybox", "sh", "-c", script))
    sandbox = Sandbox(replica, "default", "web", 1, WorkloadSpec(containers=(container,)))
    await runtime.ensure_sandbox(sandbox)
    return await runtime.start_container(sandbox, container, attempt=0)


def fill(disk):
    """Fills the disk with output of the replica `hog`."""
    with open(disk / "process" / "hog" / "work" / "big", "wb", buffering=0) as file:
        while os.statvfs(disk).f_bavail:
            file.write(bytes(4096))


async def test_exit_is_recorded_and_the_container_is_removable_on_a_full_disk(disk, runtime):
    await start(runtime, "job", "trap 'exit 3' TERM; while :; do sleep 0.01; done")
    await start(runtime, "hog", "exec sleep 1000")
    fill(disk)
    await runtime.stop_container("job", "main", grace_ms=10_000)
    assert (await exited_container(runtime, "job")).exit_code == 3
    with pytest.raises(Unavailable, match="No space left"):
        await start(runtime, "more", "exec sleep 1000")
    await runtime.remove_sandbox("hog")
    assert os.statvfs(disk).f_bavail > 400
    assert [view.replica_id for view in await runtime.list()] == ["job"]


async def test_unwritable_exit_status_is_kept_in_memory(disk, runtime, monkeypatch):
    """The container's supervisor was killed, so the agent must record the exit itself."""
    await start(runtime, "hog", "exec sleep 1000")
    attempt = state.ReplicaDirectory(disk / "process", "hog").attempt("main")
    whole = records.write

    def write(path, fields):
        raise OSError(errno.ENOSPC, "No space left on device", str(path))

    monkeypatch.setattr(records, "write", write)
    os.kill(attempt.shim.pid, signal.SIGKILL)
    view = await exited_container(runtime, "hog")
    assert view.exit_code == 137
    assert await exited_container(runtime, "hog") == view
    await runtime.stop_container("hog", "main", grace_ms=0)
    monkeypatch.setattr(records, "write", whole)
    assert await exited_container(runtime, "hog") == view
    assert records.number(records.read(attempt.file("exit")), "finished_at_ms") == view.finished_at_ms
    monkeypatch.setattr(records, "write", write)
    await runtime.remove_sandbox("hog")
    assert await runtime.list() == []
