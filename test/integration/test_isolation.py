"""Forbidden operations in real containers: refused by default, and allowed when granted.

Few containers, many attempts in each (`test/support/containers/intruder.py`). The rows are those of the table in
`docs/security.md`: `test/support/containers/isolation_table.py`.
"""

import asyncio
import ctypes
import dataclasses
import json
import socket
import subprocess
import time
from importlib.resources import files
from ipaddress import IPv4Network
from pathlib import Path
from unittest import mock

import pytest

from cloudless.agent.runtime.containerd import host
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime.containerd.volumes import storage
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import (
    Container,
    EnvVar,
    EphemeralVolume,
    ResourceAmounts,
    Resources,
    Volume,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.testing.containers import isolation_table as expected
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.containers.processor import favour
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import ContainerdMachine, enterable_directory
from cloudless.testing.images import python_image

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("isolation-table")]

MIB = 2**20
IMAGE = "cloudless.test/intruder:1"
HOST_WORD = "cloudless-isolation-outside"
HOST_KEY = 0x636C6F75
libc = ctypes.CDLL(None)
WAIT = ("/bin/sleep", "1000")


@dataclasses.dataclass
class Found:
    """The measured outcomes, by container and attempt."""

    outcomes: dict[str, dict[str, str]] = dataclasses.field(default_factory=dict)
    by_exec: dict[str, dict[str, str]] = dataclasses.field(default_factory=dict)
    limits: dict[str, tuple[bool, str]] = dataclasses.field(default_factory=dict)  # OOM-killed, outcome
    host: tuple[str, ...] = ()
    speeds: dict[str, float] = dataclasses.field(default_factory=dict)  # bits per second
    shared: dict[tuple[str, str], dict[str, str]] = dataclasses.field(default_factory=dict)
    # the runtime's message about each replica
    measured_storage: dict[str, str] = dataclasses.field(default_factory=dict)


LIMITED = (
    ("pids-32", "fork-64", ResourceAmounts(pids=32)),
    ("pids-512", "fork-64", ResourceAmounts(pids=512)),
    ("memory-64", "allocate-96-mib", ResourceAmounts(memory_bytes=64 * MIB)),
    ("memory-256", "allocate-96-mib", ResourceAmounts(memory_bytes=256 * MIB)),
)


FILLING = (
    ("layer-32", "fill-root-48-mib", ResourceAmounts(storage_bytes=32 * MIB), None),
    ("layer-64", "fill-root-48-mib", ResourceAmounts(storage_bytes=64 * MIB), None),
    ("volume-32", "fill-volume-48-mib", ResourceAmounts(), 32 * MIB),
    ("volume-64", "fill-volume-48-mib", ResourceAmounts(), 64 * MIB),
    ("volume-0", "fill-volume-48-mib", ResourceAmounts(), 0),
)
LIMITED_EXECS = (
    ("exec-limited", ResourceAmounts(pids=32, memory_bytes=64 * MIB)),
    ("exec-free", ResourceAmounts(pids=512, memory_bytes=256 * MIB)),
)
MEASURED = (
    ("layer-of-32", ("keep-in-root-48-mib",), 32 * MIB),
    ("volume-of-32", ("keep-in-volume-48-mib",), 32 * MIB),
    ("both-of-64", ("keep-in-root-48-mib", "keep-in-volume-48-mib"), 64 * MIB),
)
SENT_BYTES = 5_000_000
LIMIT_BPS = 20_000_000


class Tries:
    """Runs attempts in containers on one runtime."""

    def __init__(self, runtime, place, host):
        """`host`: a process on the host, and a port that listens there."""
        self.runtime = runtime
        self.place = place
        self.subnet = place.config.subnet
        self.environment = (
            EnvVar("HOST_WORD", HOST_WORD),
            EnvVar("HOST_LINK", place.config.bridge),
            EnvVar("HOST_KEY", str(HOST_KEY)),
            EnvVar("HOST_PID", str(host[0])),
            EnvVar("HOST_PORT", str(host[1])),
        )

    def container(self, command, *, name="main", limits=None, env=(), mounts=()):
        resources = Resources(limits=limits) if limits else Resources()
        variables = (*self.environment, *env)
        return Container(
            name=name, image=IMAGE, command=command, env=variables, resources=resources, volume_mounts=mounts
        )

    def sandbox(self, name, command, *, context=None, size=None, **changes):
        """`size`: the size of a volume at /data."""
        mounts = () if size is None else (VolumeMount("data", "/data"),)
        container = self.container(command, mounts=mounts, **changes)
        volumes = () if size is None else (Volume("data", EphemeralVolume(size)),)
        spec = WorkloadSpec(containers=(container,), security_context=context, volumes=volumes)
        return Sandbox(name, "default", "intruder", 1, spec)

    async def start(self, sandbox):
        await self.runtime.ensure_sandbox(sandbox)
        await self.runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=0)
        favour(self.place.config.cgroup_prefix)

    async def ended(self, replica, name="main"):
        return await exited_container(self.runtime, replica, name), self.runtime.log_path(replica, name).read_text()

    async def make(self, name, attempts, **changes):
        """Runs attempts as the container's main process, and returns their outcomes."""
        sandbox = self.sandbox(name, python_image.command(*attempts), **changes)
        await self.start(sandbox)
        view, text = await self.ended(name)
        await self.runtime.remove_sandbox(name)
        return view, json.loads(text) if text else {}

    async def make_by_exec(self, name, attempts):
        """Like `make`, but in an exec."""
        session = await self.runtime.exec(ExecRequest(name, "main", python_image.command(*attempts)))
        try:
            output = b"".join([data async for _, data in session.output()])
            outcomes = json.loads(output)
            # the exit status shows whether a child of the program was killed
            assert await session.wait() == any(each.startswith("signal ") for each in outcomes.values()), output
        finally:
            await session.close()
        return outcomes


def words_for(container):
    """The attempts to make in a container: one for each row that uses it."""
    refused = [row.attempt for row in expected.ROWS if row.refused_in == container]
    allowed = [row.words for row in expected.ROWS if row.allowed_in == container]
    return list(dict.fromkeys([*refused, *allowed]))


@pytest.fixture(scope="module")
def measured(tmp_path_factory):
    require_containerd()
    directory = tmp_path_factory.mktemp("isolation-table")
    with enterable_directory() as root, socket.create_server(("127.0.0.1", 0)) as listening:
        machine = ContainerdMachine(root)
        machine.daemon.start()
        place = machine.agent(directory / "agent")
        outside = subprocess.Popen(["/bin/sh", "-c", "while :; do sleep 100; done", HOST_WORD])
        segment = shared_memory()
        try:
            try:
                yield asyncio.run(measure(place, directory, (outside.pid, listening.getsockname()[1])))
            finally:
                asyncio.run(place.purge())
            assert place.leftovers() == []
        finally:
            outside.kill()
            outside.wait()
            machine.stop()
            libc.shmctl(segment, 0, None)


def shared_memory():
    """A shared memory segment on the host, which containers must not see."""
    segment = libc.shmget(HOST_KEY, ctypes.c_size_t(4096), 0o1600)
    assert segment >= 0
    return segment


async def measure(place, directory, outside):
    python_image.build_python_image(
        directory / "intruder.tar", IMAGE, program=Path(str(files("cloudless.testing.containers"))) / "intruder.py"
    )
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), node_name="n1")
    await runtime.start()
    try:
        await runtime.import_image(directory / "intruder.tar")
        return await try_everything(Tries(runtime, place, outside))
    finally:
        for view in await runtime.list():
            await runtime.remove_sandbox(view.replica_id)
        await runtime.close()
        assert place.replica_leftovers() == []


async def try_everything(tries):
    found = Found(host=host.own_capabilities())
    together = asyncio.Semaphore(4)

    async def one(number, name, stated):
        if name in ("every capability", "own users"):
            stated = dataclasses.replace(stated, capabilities=expected.granted(found.host))
        async with together:
            _, found.outcomes[name] = await tries.make(f"c{number}", words_for(name), context=stated)

    async def limited(name, attempt, limits, size=None):
        async with together:
            view, outcomes = await tries.make(name, [attempt], limits=limits, size=size)
        found.limits[name] = (view.oom_killed, outcomes[attempt])

    async def by_exec(name, stated, words):
        if name == "own users":
            stated = dataclasses.replace(stated, capabilities=expected.granted(found.host))
        replica = f"by-exec-{len(words)}"
        async with together:
            await tries.start(tries.sandbox(replica, WAIT, context=stated))
            found.by_exec[name] = await tries.make_by_exec(replica, words)

    async def limited_exec(name, limits):
        async with together:
            await tries.start(tries.sandbox(name, WAIT, limits=limits))
            for attempt, outcome in (await tries.make_by_exec(name, ["fork-64", "allocate-96-mib"])).items():
                found.limits[f"{name}-{attempt}"] = (False, outcome)

    async def shared():
        found.shared = await share_a_volume(tries)

    await asyncio.gather(
        *(one(number, *context) for number, context in enumerate(expected.CONTEXTS.items())),
        *(limited(*case) for case in (*LIMITED, *FILLING)),
        *(limited_exec(*case) for case in LIMITED_EXECS),
        *(by_exec(name, expected.CONTEXTS[name], words_for(name)) for name in ("default", "own users")),
        shared(),
    )
    # runs alone, because it takes the loop devices from the other containers
    with mock.patch.object(storage, "why_no_limits", return_value="switched off"):
        await asyncio.gather(*(measured_storage(tries, found, *case) for case in MEASURED))
    # these run alone, because they measure speed
    for name, limits in (("slow", ResourceAmounts(egress_bps=LIMIT_BPS)), ("fast", ResourceAmounts())):
        found.speeds[name] = await speed(tries, name, limits)
    return found


async def measured_storage(tries, found, name, attempts, size):
    """Without loop devices the writes succeed. The runtime then reports the excess, which terminates the replica."""
    limits = ResourceAmounts(storage_bytes=size)
    sandbox = tries.sandbox(name, python_image.command(*attempts), limits=limits, size=size)
    await tries.start(sandbox)
    assert set(json.loads((await tries.ended(name))[1]).values()) == {"ok"}
    found.measured_storage[name] = await tries.runtime.over_limit(sandbox)


async def speed(tries, name, limits):
    """The rate in bits per second at which a container sends to this machine."""
    began, received = 0.0, 0
    ended = asyncio.get_running_loop().create_future()

    async def receive(reader, writer):
        nonlocal began, received
        while data := await reader.read(2**16):
            began = began or time.monotonic()
            received += len(data)
        ended.set_result(time.monotonic())
        writer.close()

    server = await asyncio.start_server(receive, "0.0.0.0", 0)
    try:
        port = server.sockets[0].getsockname()[1]
        gateway = next(IPv4Network(tries.subnet).hosts())
        target = (EnvVar("SEND_TO", f"{gateway}:{port}"), EnvVar("SEND_BYTES", str(SENT_BYTES)))
        _, outcomes = await tries.make(name, ["send"], limits=limits, env=target)
        assert outcomes == {"send": "ok"}
        assert received == SENT_BYTES
        return received * 8 / (await ended - began)
    finally:
        server.close()


async def share_a_volume(tries):
    """Two containers of one replica with one volume, then another replica of the same workload."""
    outcomes = {}
    for replica in ("shared-1", "shared-2"):
        writing = python_image.command("look-into-volume", "leave-in-volume", "setuid-from-volume")
        reading = python_image.command("look-into-volume", "write-volume")
        containers = (
            tries.container(writing, mounts=(VolumeMount("data", "/data"),)),
            tries.container(reading, name="reader", mounts=(VolumeMount("data", "/data", True),)),
        )
        spec = WorkloadSpec(containers=containers, volumes=(Volume("data", EphemeralVolume()),))
        sandbox = Sandbox(replica, "default", "intruder", 1, spec)
        await tries.runtime.ensure_sandbox(sandbox)
        for container in containers:
            await tries.runtime.start_container(sandbox, container, attempt=0)
            outcomes[replica, container.name] = json.loads((await tries.ended(replica, container.name))[1])
        await tries.runtime.remove_sandbox(replica)
    return outcomes


@pytest.mark.parametrize("row", expected.ROWS, ids=lambda row: row.attempt)
def test_forbidden_operation_succeeds_only_when_granted(measured, row):
    assert measured.outcomes[row.refused_in][row.attempt] in row.refused
    outcome = measured.outcomes[row.allowed_in][row.attempt]
    if row.capability and f"CAP_{row.capability}" not in measured.host:
        assert outcome in row.refused, "this host lacks the capability, so it cannot grant it"
    else:
        assert outcome in row.allowed


def test_exec_has_the_same_privileges_as_its_container(measured):
    for name in ("default", "own users"):
        assert measured.by_exec[name] == measured.outcomes[name]
    assert set(measured.by_exec["default"].values()) >= {"EPERM", "ok"}


def test_an_exec_has_the_limits_of_its_container(measured):
    assert measured.limits["exec-limited-fork-64"] == (False, "EAGAIN")
    assert measured.limits["exec-limited-allocate-96-mib"] == (False, "signal 9")
    assert measured.limits["exec-free-fork-64"] == measured.limits["exec-free-allocate-96-mib"] == (False, "ok")


def test_a_fork_bomb_stops_at_the_pids_limit(measured):
    assert measured.limits["pids-32"] == (False, "EAGAIN")
    assert measured.limits["pids-512"] == (False, "ok")


def test_the_memory_limit_is_enforced(measured):
    assert measured.limits["memory-64"] == (True, "signal 9")
    assert measured.limits["memory-256"] == (False, "ok")


def test_full_disk_affects_only_the_container(measured):
    assert measured.limits["layer-32"] == (False, "ENOSPC")
    assert measured.limits["layer-64"] == (False, "ok")


def test_volume_size_limit_is_enforced(measured):
    assert measured.limits["volume-32"] == (False, "ENOSPC")
    assert measured.limits["volume-64"] == measured.limits["volume-0"] == (False, "ok")


def test_storage_is_measured_without_loop_devices(measured):
    assert measured.measured_storage == {
        "layer-of-32": "the root file system of container main uses 48.0Mi, and its limit is 32.0Mi",
        "volume-of-32": "the volume data uses 48.0Mi, and its limit is 32.0Mi",
        "both-of-64": "",
    }


def test_egress_bandwidth_limit_is_enforced(measured):
    assert 0.9 * LIMIT_BPS < measured.speeds["slow"] < 1.1 * LIMIT_BPS
    assert measured.speeds["fast"] > 2 * LIMIT_BPS


def test_a_volume_belongs_to_one_replica_and_is_shared_by_its_containers(measured):
    for replica in ("shared-1", "shared-2"):
        writer, reader = measured.shared[replica, "main"], measured.shared[replica, "reader"]
        assert writer["look-into-volume"] == "empty", "another replica's data is not visible"
        assert writer["leave-in-volume"] == "ok"
        assert "left-" in reader["look-into-volume"]
        assert reader["write-volume"] == "EROFS"


def test_file_in_a_volume_cannot_escalate_to_root(measured):
    assert measured.shared["shared-1", "main"]["setuid-from-volume"] == "no gain"
