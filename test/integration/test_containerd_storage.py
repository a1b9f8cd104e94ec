"""Volumes, layer limits and bandwidth limits across container restarts, agent restarts, lost mounts and removal."""

import contextlib
import hashlib
import os
import subprocess
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.runtime.containerd.oci import classes
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import (
    ConfigVolume,
    Container,
    EnvVar,
    EphemeralVolume,
    ResourceAmounts,
    Resources,
    SecretKeyReference,
    SecretVolume,
    SecurityContext,
    ValueSource,
    Volume,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.dev import mounts
from cloudless.errors import InvalidArgument
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine
from cloudless.testing.leaks import holding

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-recovery")]

MIB = 2**20
WAIT = "trap 'exit 0' TERM; while :; do sleep 100 & wait $!; done"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    require_containerd()
    machine = ContainerdMachine(tmp_path_factory.mktemp("storage"))
    machine.start()
    try:
        yield machine
    finally:
        machine.stop()


@pytest.fixture
def place(machine, tmp_path):
    return machine.agent(tmp_path / "agent")


def connect(place):
    return ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())


@pytest_asyncio.fixture
async def runtime(machine, place, tmp_path_factory):
    loops = attached(tmp_path_factory.getbasetemp())
    runtime = connect(place)
    await runtime.start()
    await runtime.import_image(machine.box_archive)
    try:
        yield runtime
    finally:
        await runtime.close()
        await place.purge()
    assert place.leftovers() == []
    assert attached(tmp_path_factory.getbasetemp()) <= loops


def attached(folder):
    """The loop devices of files in this directory. Other test workers have their own loop devices."""
    files = set()
    for path in Path("/sys/block").glob("loop*/loop/backing_file"):
        with contextlib.suppress(OSError):  # another worker has just detached it
            files.add(path.read_text().strip())
    return {file for file in files if f"{folder}/" in file}


def make(script, *, name="r1", size=8 * MIB, limits=None, context=None):
    container = Container(
        name="main",
        image=BOX,
        command=("/bin/sh", "-c", script),
        resources=Resources(limits=limits or ResourceAmounts(storage_bytes=8 * MIB)),
        volume_mounts=(VolumeMount("data", "/var/data"),),
        security_context=context,
    )
    volumes = (Volume("data", EphemeralVolume(size)),)
    return Sandbox(name, "default", "web", 1, WorkloadSpec(containers=(container,), volumes=volumes))


async def start(runtime, sandbox, *, attempt=0):
    await runtime.ensure_sandbox(sandbox)
    return await runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=attempt)


async def run(runtime, replica, script):
    session = await runtime.exec(ExecRequest(replica, "main", ("/bin/sh", "-c", script)))
    try:
        output = b"".join([data async for _, data in session.output()])
        return await session.wait(), output.decode()
    finally:
        await session.close()


def shaped(place):
    """The devices that limit what this agent's replicas send."""
    known = {f"ce{link[2:]}" for link in place.links()}
    return known & {path.name for path in Path("/sys/class/net").iterdir()}


async def ended(runtime, replica):
    return (await exited_container(runtime, replica)).exit_code, runtime.log_path(replica, "main").read_text()


async def test_a_volume_outlives_its_containers_and_a_layer_does_not(runtime):
    sandbox = make("cat /var/data/kept /gone; echo kept > /var/data/kept; echo gone > /gone; exit 3")
    await start(runtime, sandbox)
    assert (await ended(runtime, "r1"))[0] == 3
    await start(runtime, sandbox, attempt=1)
    _, text = await ended(runtime, "r1")
    assert text.count("kept\n") == 1
    assert text.count("can't open '/gone'") == 2


async def test_non_root_user_can_write_to_a_volume(runtime):
    context = SecurityContext(run_as_user=4242, run_as_group=4242, read_only_root_filesystem=True)
    await start(runtime, make("echo mine > /var/data/x && ls -ln /var/data; touch /no", context=context))
    _, text = await ended(runtime, "r1")
    assert " 4242 " in text
    assert "Read-only file system" in text
    assert "lost+found" not in text


async def test_restarted_agent_rediscovers_volumes_and_limits(runtime, place):
    limits = ResourceAmounts(storage_bytes=8 * MIB, egress_bps=5_000_000)
    await start(runtime, make(WAIT, limits=limits))
    assert (await run(runtime, "r1", "echo kept > /var/data/x"))[0] == 0
    shapers = shaped(place)
    await runtime.close()
    again = connect(place)
    await again.start()
    try:
        await again.ensure_sandbox(make(WAIT, limits=limits))
        assert shaped(place) == shapers
        assert len(shapers) == 1
        assert await run(again, "r1", "cat /var/data/x") == (0, "kept\n")
        code, _ = await run(again, "r1", "dd if=/dev/zero of=/var/data/full bs=1M count=20")
        assert code != 0
        await again.remove_sandbox("r1")
        assert not any((Path("/sys/class/net") / name).exists() for name in shapers)
        assert place.replica_leftovers() == []
        assert mounts.mounted_below(place.data_dir) == []
    finally:
        await again.close()


async def test_replica_storage_is_remounted_after_a_reboot(runtime, place):
    sandbox = make("echo more >> /var/data/x; cat /var/data/x; exit 1")
    await start(runtime, sandbox)
    await ended(runtime, "r1")
    for point in mounts.mounted_below(place.data_dir / "volumes"):  # as a reboot does
        subprocess.run(["umount", str(point)], check=True)
    await start(runtime, sandbox, attempt=1)
    assert (await ended(runtime, "r1"))[1] == "more\n" + "more\nmore\n"
    await runtime.remove_sandbox("r1")
    assert place.replica_leftovers() == []


async def test_partly_removed_storage_is_cleaned_up_at_agent_start(runtime, place):
    await start(runtime, make(WAIT))
    left = place.data_dir / "volumes"
    (left / "r9" / "volumes" / "data").mkdir(parents=True)
    (left / "r9" / "volumes" / "data.partial.img").write_bytes(b"")
    await runtime.close()
    again = connect(place)
    await again.start()
    try:
        assert os.listdir(left) == ["r1"]
    finally:
        await again.close()


async def test_mount_of_an_undefined_volume_is_refused_before_start(runtime):
    sandbox = make(WAIT)
    without = Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=sandbox.spec.containers))
    await runtime.ensure_sandbox(without)
    with pytest.raises(InvalidArgument) as refused:
        await runtime.start_container(without, without.spec.containers[0], attempt=0)
    assert refused.value.reason == "UnknownVolume"


async def test_mounted_files_are_read_only_and_secrets_stay_in_memory(machine, place, runtime):
    """A replica keeps its initial secret across container and agent restarts, but not across a reboot."""
    script = "cat /conf/app.ini /run/db/version; ! touch /run/db/x 2> /dev/null && ! touch /conf/app.ini 2> /dev/null"
    container = Container(
        name="main",
        image=BOX,
        command=("/bin/sh", "-c", script),
        volume_mounts=(VolumeMount("conf", "/conf"), VolumeMount("db", "/run/db")),
    )
    volumes = (
        Volume("conf", config=ConfigVolume({"app.ini": "a = 1\n"})),
        Volume("db", secret=SecretVolume("main-db")),
    )
    sandbox = Sandbox("r1", "team", "web", 1, WorkloadSpec(containers=(container,), volumes=volumes))
    asked = []

    async def read_secret(namespace, name, replica_id):
        asked.append((namespace, name))
        return {"password": b"hunter2-hunter2", "version": b"%d\n" % len(asked)}

    async def runs(attempt):
        """Runs the container with a new agent."""
        agent = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), read_secret=read_secret)
        await agent.start()
        try:
            await agent.ensure_sandbox(sandbox)
            await agent.prepare_image(sandbox, container, tell=print)
            await agent.start_container(sandbox, container, attempt=attempt)
            code, text = await ended(agent, "r1")
            assert code == 0, text
            return text
        finally:
            await agent.close()

    await runtime.close()
    assert await runs(0) == "a = 1\n1\n"
    assert await runs(1) == "a = 1\n1\n" * 2
    (point,) = mounts.mounted_below(place.data_dir / "volumes")
    assert point.name == "db"
    subprocess.run(["umount", str(point)], check=True)  # as a reboot does
    assert holding(b"hunter2", place.data_dir) == holding(b"hunter2", machine.daemon.directory) == []
    assert await runs(2) == "a = 1\n1\n" * 2 + "a = 1\n2\n"
    assert asked == [("team", "main-db")] * 2
    await runtime.start()
    await runtime.remove_sandbox("r1")
    assert place.replica_leftovers() == []
    assert mounts.mounted_below(place.data_dir) == []


async def test_secrets_in_the_environment_are_in_memory_alone(machine, place, runtime, tmp_path, monkeypatch):
    """The program and its execs see the values, also after an agent restart. containerd's stored spec does not have
    them."""
    variables = (
        EnvVar("PLAIN", "seen"),
        EnvVar("PASSWORD", value_from=ValueSource(SecretKeyReference("main-db", "password"))),
        EnvVar("URL", "db://$(PASSWORD)@db"),
    )
    script = f"echo $PLAIN $PASSWORD $URL | md5sum; {WAIT}"
    container = Container(name="main", image=BOX, command=("/bin/sh", "-c", script), env=variables)
    sandbox = Sandbox("r1", "team", "web", 1, WorkloadSpec(containers=(container,)))
    shown = b"seen hunter2-hunter2 db://hunter2-hunter2@db\n"

    async def read_secret(namespace, name, replica_id):
        assert (namespace, name) == ("team", "main-db")
        return {"password": b"hunter2-hunter2"}

    def agent():
        return ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), read_secret=read_secret)

    # containerd's shim writes an exec's process spec to a file for runc, and removes the file once the exec starts.
    written = tmp_path / "written"
    runc = tmp_path / "runc"
    runc.write_text(
        f'#!/bin/sh\ncat "${{XDG_RUNTIME_DIR:-/tmp}}"/runc-process* >> {written} 2> /dev/null\nexec runc "$@"\n'
    )
    runc.chmod(0o755)
    monkeypatch.setattr(classes, "choose", lambda _: classes.RuntimeClass(classes.RUNC_SHIM, str(runc)))

    async def said(runtime):
        command = ("/bin/sh", "-c", "echo $PLAIN $PASSWORD $URL")
        session = await runtime.exec(ExecRequest("r1", "main", command))
        text = b"".join([data async for _, data in session.output()])
        await session.close()
        return text

    await runtime.close()
    first = agent()
    await first.start()
    await first.ensure_sandbox(sandbox)
    await first.prepare_image(sandbox, container, tell=print)
    for attempt in (0, 1):
        await first.start_container(sandbox, container, attempt=attempt)
        assert await said(first) == shown
        assert holding(b"hunter2", machine.daemon.directory) == []
        if attempt == 0:
            await first.stop_container("r1", "main", grace_ms=2_000)
    await first.close()
    again = agent()
    await again.start()
    assert await said(again) == shown
    log = again.log_path("r1", "main").read_text().split()
    assert log == [hashlib.md5(shown).hexdigest(), "-"] * 2
    (point,) = mounts.mounted_below(place.data_dir / "volumes")
    assert sorted(path.name.partition("-")[0] for path in point.iterdir()) == ["beside", "configuration", "files"]
    assert list((point / "beside").iterdir()) == []
    assert b"echo $PLAIN $PASSWORD" in written.read_bytes()
    assert holding(b"hunter2", tmp_path, beside="volumes") == []
    await again.remove_sandbox("r1")
    assert not point.exists()
    assert holding(b"hunter2", place.data_dir) == holding(b"hunter2", machine.daemon.directory) == []
    await again.close()
    await runtime.start()
    assert place.replica_leftovers() == []


def test_containers_with_the_same_secret_share_the_first_copy(tmp_path):
    storage = Storage(tmp_path)
    try:
        storage.keep_secret("r1", "db", {"key": b"1" * 60_000})
        found = storage.secret("r1", "db")
        storage.keep_secret("r1", "db", {"key": b"2" * 60_000})
        assert storage.secret("r1", "db") == found
        assert (found / "key").read_bytes() == b"1" * 60_000
        assert len(list(found.parent.iterdir())) == 1
    finally:
        storage.remove_all()
    assert not mounts.mounted_below(tmp_path)


@pytest.mark.parametrize("name", ["..", "../r2", "a/b", "", "A"])
def test_volume_is_confined_to_its_replica_directory(tmp_path, name):
    with pytest.raises(InvalidArgument):
        Storage(tmp_path).volume("r1", name, size_bytes=0)
    assert list(tmp_path.iterdir()) == []


async def test_node_reports_storage_features_and_reasons_for_missing_ones(runtime):
    _, features = await runtime.describe()
    found = {feature.name: feature for feature in features}
    for name in (
        "containerd.volumes",
        "containerd.volume-limit",
        "containerd.storage-limit",
        "containerd.egress-limit",
    ):
        assert found[name].available, found[name].detail
    assert found["containerd.runtime-class-runc"].detail.endswith("/runc")
    for name in ("gvisor", "kata", "firecracker"):
        feature = found[f"containerd.runtime-class-{name}"]
        assert feature.available or feature.detail
    for name in ("apparmor", "selinux"):
        assert found[name].available or "kernel" in found[name].detail or "not loaded" in found[name].detail
