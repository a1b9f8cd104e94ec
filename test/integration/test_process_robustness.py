"""The process runtime on busy, hardened or restricted devices."""

import asyncio
import errno
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.runtime.process import exec as process_exec
from cloudless.agent.runtime.process import processes, records, state
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime_api import ContainerState, ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container, ResourceAmounts, Resources, WorkloadSpec
from cloudless.testing.waiting import eventually

MIB = 2**20
# Grows like a leak to 32 MiB, and stays there. That is above the test's limit of 24 MiB, and well below twice the
# limit, where RLIMIT_DATA would end the shell before the watcher has measured it.
GROW = """
x=0123456789abcdef i=0
while [ $i -lt 46 ]; do i=$((i+1)); if [ $i -lt 17 ]; then x=$x$x; else eval v$i=$x; fi; done
sleep 1000; exit
"""


@pytest_asyncio.fixture
async def runtime(tmp_path):
    runtime = ProcessRuntime(tmp_path / "state", clock=SystemClock(), root=tmp_path / "without-cgroups")
    await runtime.start()
    try:
        yield runtime
    finally:
        await runtime.purge()


async def start(runtime, script, *, memory_bytes=0):
    limits = ResourceAmounts(memory_bytes=memory_bytes)
    container = Container(name="main", process=("/bin/busybox", "sh", "-c", script), resources=Resources(limits=limits))
    sandbox = Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=(container,)))
    await runtime.ensure_sandbox(sandbox)
    return await runtime.start_container(sandbox, container, attempt=0)


async def ended(runtime):
    views = await eventually(runtime.list, lambda views: views[0].containers[0].state is ContainerState.EXITED)
    return views[0].containers[0]


async def test_memory_watcher_survives_an_error(runtime, monkeypatch):
    whole, failed = processes.tree_usage, []

    def fail_once(pid):
        if not failed:
            failed.append(pid)
            raise OSError(errno.EMFILE, "Too many open files")
        return whole(pid)

    monkeypatch.setattr(processes, "tree_usage", fail_once)
    await start(runtime, GROW, memory_bytes=24 * MIB)
    view = await ended(runtime)
    assert failed
    assert (view.exit_code, view.oom_killed) == (137, True)


def test_unreadable_processes_are_skipped(monkeypatch):
    """With hidepid=1, /proc lists other users' processes but denies access to them."""

    def hidden(path, mode):
        if path.startswith("/proc/1/"):
            raise PermissionError(errno.EPERM, "Operation not permitted", path)
        return open(path, mode)

    for module in (processes, records):
        monkeypatch.setattr(module, "open", hidden, raising=False)
    with subprocess.Popen(["sleep", "1000"]) as child:
        try:
            assert child.pid in processes.descendants(os.getpid())
            assert processes.tree_usage(os.getpid()).pids >= 1
            assert not processes.Process(1, 0).alive()
            assert records.start_time(1) == 0
        finally:
            child.kill()


async def test_exec_cancelled_during_start_is_terminated(runtime, monkeypatch):
    await start(runtime, "exec sleep 1000")
    sessions = []

    class GivenUp(process_exec.ProcessExec):
        def __init__(self, process, terminal):
            super().__init__(process, terminal)
            sessions.append(self)
            check.cancel()

    monkeypatch.setattr(process_exec, "ProcessExec", GivenUp)
    for tty in (False, True):
        request = ExecRequest("r1", "main", ("/bin/busybox", "sleep", "1000"), tty=tty)
        check = asyncio.ensure_future(runtime.exec(request))
        with pytest.raises(asyncio.CancelledError):
            await check
    assert [session.closed for session in sessions] == [True, True]
    assert all(not Path(f"/proc/{session._process.pid}").exists() for session in sessions)


@pytest.mark.parametrize("own", [0, 15])
def test_container_nice_value_is_never_below_that_of_the_agent(own):
    """Lowering it needs root, so the container would fail to start."""
    script = f"import os, launch; print(os.nice({own})); launch._limit({{'nice': ['10']}}); print(os.nice(0))"
    path = {"PYTHONPATH": str(process_exec.LAUNCHER.parent)}
    done = subprocess.run([sys.executable, "-c", script], env=path, capture_output=True, text=True, check=True)
    agent, container = map(int, done.stdout.split())
    assert container == max(10, agent)


async def test_job_that_exits_zero_during_shutdown_is_not_completed(runtime):
    """At shutdown every process gets SIGTERM, including the container's supervisor."""
    await start(runtime, "trap 'exit 0' TERM; echo ready; while :; do sleep 0.01; done")
    log = runtime.log_path("r1", "main")
    await eventually(log.read_text, lambda text: text == "ready\n")
    attempt = state.ReplicaDirectory(runtime._directory, "r1").attempt("main")
    for process in (attempt.shim, attempt.program):
        process.send(signal.SIGTERM)
    assert (await ended(runtime)).exit_code == 128 + signal.SIGTERM
