"""Process replicas of different tenants on one device are isolated from each other."""

import os
import uuid

import pytest
import pytest_asyncio

from cloudless.agent.runtime import ids
from cloudless.agent.runtime.process import confine, landlock, records, state, users
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec
from cloudless.testing.containers.exits import exited_container

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="users of their own need root")

SHELL = ("/bin/busybox", "sh", "-c")
SHARED = 65534  # the user of all replicas in earlier versions
FOREVER = "exec sleep 1000"


class Device:
    def __init__(self, directory):
        self._directory = directory
        self._prefix = f"cloudless-test-{uuid.uuid4().hex[:8]}"
        self.runtime = None

    async def boot(self):
        """Replaces the agent with a new one."""
        if self.runtime is not None:
            await self.runtime.close()
        self.runtime = ProcessRuntime(self._directory, clock=SystemClock(), cgroup_prefix=self._prefix)
        await self.runtime.start()

    async def start(self, replica, script=FOREVER, *, container="main", attempt=0, context=None):
        """Starts the replica, and returns its pid."""
        program = Container(name=container, process=(*SHELL, script), security_context=context)
        sandbox = Sandbox(replica, "default", "web", 1, WorkloadSpec(containers=(program,)))
        await self.runtime.ensure_sandbox(sandbox)
        return (await self.runtime.start_container(sandbox, program, attempt=attempt)).pid

    async def run(self, replica, script, **how):
        """Runs an exec in the replica, and returns its output."""
        session = await self.runtime.exec(ExecRequest(replica, "main", (*SHELL, script), **how))
        try:
            return b"".join([data async for _, data in session.output()]).decode()
        finally:
            await session.close()

    async def finish(self, replica, script, *, attempt):
        """The exit code of the container's next attempt, and its last line."""
        await self.start(replica, script, attempt=attempt)
        found = await exited_container(self.runtime, replica, "main")
        return found.exit_code, self.runtime.log_path(replica, "main").read_text().splitlines()[-1]

    def folder(self, replica):
        return state.ReplicaDirectory(self._directory, replica)


def user_of(pid):
    return os.stat(f"/proc/{pid}").st_uid


@pytest_asyncio.fixture
async def device(tmp_path):
    device = Device(tmp_path / "state")
    await device.boot()
    yield device
    await device.runtime.purge()


async def test_a_replica_cannot_signal_another(device, monkeypatch):
    """This also holds before Linux 6.12 (ABI 6), where Landlock does not prevent it."""
    handled = landlock.handled
    monkeypatch.setattr(landlock, "handled", lambda abi: handled(min(abi, 5)))
    other = await device.start("theirs")
    await device.start("ours")
    assert "not permitted" in await device.run("ours", f"kill -9 {other} 2>&1")
    assert await device.run("ours", "sleep 1000 & kill -9 $! && echo done") == "done\n"
    assert user_of(other) == device.folder("theirs").user


@pytest.mark.parametrize("mounts", [True, False], ids=["mounts", "no mounts"])
@pytest.mark.parametrize("context", [None, SecurityContext(run_as_user=54_321)], ids=["own users", "one user"])
async def test_replica_terminal_is_inaccessible_to_other_replicas(device, monkeypatch, context, mounts):
    """This also holds if another workload requests the same user."""
    if not mounts:
        monkeypatch.setattr(confine.Confinement, "private_tmp", False)
    names = []
    openpty = os.openpty

    def opened():
        ends = openpty()
        names.append(os.ttyname(ends[1]))
        return ends

    monkeypatch.setattr(os, "openpty", opened)
    await device.start("theirs", context=context)
    await device.start("ours", context=context)
    command = (*SHELL, "echo open > /dev/stderr; read -r word; echo got $word > /dev/tty")
    session = await device.runtime.exec(ExecRequest("theirs", "main", command, tty=True, stdin=True))
    try:
        output = session.output()
        assert (await anext(output))[1] == b"open\r\n"
        script = (
            f"(echo forged > {names[0]}) 2>/dev/null && echo wrote; (: < {names[0]}) 2>/dev/null && echo read; true"
        )
        assert await device.run("ours", script) == ""
        await session.write_stdin(b"secret\n")
        assert b"".join([data async for _, data in output]) == b"secret\r\ngot secret\r\n"
    finally:
        await session.close()


async def test_a_program_opens_terminals_of_its_own(device):
    await device.start("ours")
    script = "exec 3<>/dev/ptmx; ls /dev/pts"
    assert (await device.run("ours", script)).split() == ["0", "ptmx"]
    assert (await device.run("ours", script, tty=True)).split() == ["0", "ptmx"]


async def test_replica_user_id_is_stable_and_released_on_removal(device):
    await device.start("one")
    await device.start("two")
    users = {name: device.folder(name).user for name in ("one", "two")}
    assert len(set(users.values())) == 2
    await device.boot()
    await device.runtime.stop_container("one", "main", grace_ms=0)
    assert user_of(await device.start("one", attempt=1)) == users["one"]
    await device.runtime.remove_sandbox("one")
    again = {name: device.runtime._users.allocate(name) for name in ("one", "two")}
    assert again == users, "the first id is free again, and the second is unchanged"


async def test_on_a_device_with_few_user_ids_replicas_share_one(device, monkeypatch, tmp_path):
    """An example is an unprivileged container in which the agent is root but no uid above 65535 exists."""
    for name in ("uid_map", "gid_map"):
        (tmp_path / name).write_text("         0     100000      65536\n")
    monkeypatch.setattr(users, "_TABLES", tmp_path)
    await device.boot()
    assert user_of(await device.start("one")) == SHARED
    fields = records.read(device.folder("one").path / "sandbox")
    del fields["user"]  # as an earlier version left it
    records.write(device.folder("one").path / "sandbox", fields)
    await device.runtime.stop_container("one", "main", grace_ms=0)
    assert await device.finish("one", "echo 1 > file && cat file", attempt=1) == (0, "1")
    _, features = await device.runtime.describe()
    assert next(f.detail for f in features if f.name == "process.user").startswith("all replicas run as 65534")


async def test_a_replica_of_an_earlier_version_gets_its_own_user_and_keeps_its_files(device, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(state.ReplicaDirectory, "user", None)
        earlier.setattr(state.ReplicaDirectory, "hand_over", lambda *_: None)
        await device.start("old", "mkdir -m 700 kept; echo 1 > kept/file; ln -s /etc/passwd kept/link; sleep 1000")
        side = await device.start("old", container="side")
        assert user_of(side) == SHARED
    fields = records.read(device.folder("old").path / "sandbox")
    del fields["user"]
    records.write(device.folder("old").path / "sandbox", fields)
    imported = device.folder("old").work / "of-root"
    imported.touch()
    await device.boot()
    assert await device.run("old", "id -u; cat kept/file") == f"{SHARED}\n1\n", "it goes on"

    await device.runtime.stop_container("old", "main", grace_ms=0)
    more = "echo 2 >> kept/file && id -u"
    assert await device.finish("old", more, attempt=1) == (0, str(SHARED)), (
        "the same user as the other container, which is still running"
    )
    await device.runtime.stop_container("old", "side", grace_ms=0)
    code, user = await device.finish("old", more, attempt=2)
    assert (code, int(user)) == (0, device.folder("old").user)
    assert int(user) in ids.PROCESSES
    kept = device.folder("old").work / "kept"
    assert (kept / "file").read_text() == "1\n2\n2\n"
    assert {(at.lstat().st_uid, at.lstat().st_gid) for at in (kept, *kept.iterdir())} == {(int(user), int(user))}
    assert (imported.stat().st_uid, os.stat("/etc/passwd").st_uid) == (0, 0)
