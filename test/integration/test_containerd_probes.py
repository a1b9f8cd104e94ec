"""Exec probes in a real container: what a timeout leaves behind, and starts near the pids limit."""

import contextlib
import os
from types import SimpleNamespace

import psutil
import pytest
import pytest_asyncio

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.agent.supervisor.probes import NetworkProber
from cloudless.aio.clock import SystemClock
from cloudless.core.model import Assignment
from cloudless.core.spec import Container, ExecProbe, Probe, WorkloadSpec
from cloudless.errors import FailedPrecondition, Internal
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-probes")]


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    require_containerd()
    machine = ContainerdMachine(tmp_path_factory.mktemp("probes"))
    machine.start()
    try:
        yield machine
    finally:
        machine.stop()


@pytest_asyncio.fixture
async def runtime(machine, tmp_path):
    place = machine.agent(tmp_path / "agent")
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())
    await runtime.start()
    await runtime.import_image(machine.box_archive)
    try:
        yield runtime
    finally:
        await runtime.close()
        await place.purge()


async def launch(runtime):
    """A container whose first process reaps no orphans; its spec and that process."""
    container = Container(name="main", image=BOX, command=("sleep", "600"))
    sandbox = Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=(container,)))
    await runtime.ensure_sandbox(sandbox)
    return sandbox.spec, (await runtime.start_container(sandbox, container, attempt=0)).pid


def processes(first, *, zombies=False):
    """The arguments of every process in the pid namespace of `first`."""
    namespace, found = os.readlink(f"/proc/{first}/ns/pid"), []
    for process in psutil.process_iter():
        with contextlib.suppress(OSError, psutil.Error):
            if os.readlink(f"/proc/{process.pid}/ns/pid") != namespace:
                continue
            if process.status() != psutil.STATUS_ZOMBIE:
                found.append(" ".join(process.cmdline()))
            elif zombies:
                found.append("zombie")
    return sorted(found)


async def probe(runtime, spec, script, *, timeout_ms=1000):
    wanted = Probe(exec=ExecProbe(("/bin/sh", "-c", script)), timeout_ms=timeout_ms)
    check = SimpleNamespace(container="main", probe=wanted, address="")
    return await NetworkProber(runtime)("r1", Assignment(replica_id="r1", spec=spec), check)


@pytest.mark.parametrize(
    ("script", "is_reaped"),
    [
        ("sleep 777 || exit 1", True),
        ("sh -c 'sleep 777 | sleep 778; exit 1'; exit 1", True),
        ("busybox setsid sleep 777; exit 1", True),
        ("(sleep 777 &); sleep 778", False),
        ("while :; do sleep 777; done", False),
    ],
    ids=["child", "pipeline", "own-session", "orphan", "respawning"],
)
async def test_a_probe_that_times_out_leaves_no_process_behind(runtime, script, is_reaped):
    spec, first = await launch(runtime)
    bystander = await runtime.exec(ExecRequest("r1", "main", ("sleep", "601")))
    try:
        assert await probe(runtime, spec, script) == (False, "no response within 1000 ms")
        assert processes(first, zombies=is_reaped) == ["sleep 600", "sleep 601"]
    finally:
        await bystander.close()


async def test_a_background_process_of_a_users_exec_outlives_the_session(runtime):
    _, first = await launch(runtime)
    script = "sleep 777 >/dev/null 2>&1 & exec sleep 778"
    session = await runtime.exec(ExecRequest("r1", "main", ("/bin/sh", "-c", script)))
    await eventually(lambda: processes(first), lambda seen: seen == ["sleep 600", "sleep 777", "sleep 778"])
    await session.close()
    assert processes(first) == ["sleep 600", "sleep 777"]


def fail_starts(runtime, monkeypatch, message, *, times):
    """Makes the next starts fail as containerd reports it. Returns the list of all starts."""
    start, starts = runtime._client.tasks.Start, []

    async def failing(request, **options):
        starts.append(request)
        if len(starts) <= times:
            raise Internal(f"containerd: {message}")
        return await start(request, **options)

    monkeypatch.setattr(runtime._client.tasks, "Start", failing)
    return starts


# Whether runc dies near the pids limit depends on a race with the kernel, so these tests inject its messages.
RUNC_DIED = "OCI runtime exec failed: exec failed: unable to start container process: "


@pytest.mark.parametrize(
    "text", ["read init-p: connection reset by peer", "procReady not received"], ids=["runc-1.1", "runc-1.3"]
)
async def test_an_exec_is_retried_if_runc_dies_before_the_command(runtime, monkeypatch, text):
    spec, _ = await launch(runtime)
    starts = fail_starts(runtime, monkeypatch, RUNC_DIED + text, times=2)
    assert await probe(runtime, spec, "exit 3", timeout_ms=20_000) == (False, "exit code 3")
    assert len(starts) == 3
    fail_starts(runtime, monkeypatch, RUNC_DIED + text, times=100)
    with pytest.raises(FailedPrecondition) as refused:
        await runtime.exec(ExecRequest("r1", "main", ("true",)))
    assert "resources.limits.pids" in refused.value.remedy
    passed, said = await probe(runtime, spec, "true", timeout_ms=20_000)
    assert not passed
    assert "needs room for 8 more processes" in said, "a probe and a snapshot hook show no remedy"


async def test_an_exec_whose_command_may_have_run_is_not_retried(runtime, monkeypatch):
    await launch(runtime)
    starts = fail_starts(runtime, monkeypatch, "failed to retrieve OCI runtime exec pid", times=1)
    with pytest.raises(FailedPrecondition):
        await runtime.exec(ExecRequest("r1", "main", ("true",)))
    assert len(starts) == 1
