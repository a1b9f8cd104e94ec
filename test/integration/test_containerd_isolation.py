"""Container isolation on a real containerd: limits, capabilities, system calls, files and users."""

import asyncio
import dataclasses
import json
import sys
import time
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.copier import Plan
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime_api import ExecRequest, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.core.spec import (
    Capabilities,
    Container,
    EnvVar,
    EphemeralVolume,
    ResourceAmounts,
    Resources,
    SecurityContext,
    SecurityProfile,
    Volume,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.dev.image import build_image
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.containers.processor import favour
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine, enterable_directory
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-isolation")]

MIB = 2**20
SERVER = "cloudless.test/server:1"  # this image sets a user, an entrypoint and other defaults
SHOW = "id -u; id -g; id -G; pwd; echo $GREETING; echo $HOME; hostname; echo args: $0 $@"
WAIT = "trap 'exit 0' TERM; echo ready; while :; do sleep 100 & wait $!; done"
LOWEST_PIDS = 2 + 8  # the two processes of WAIT, and the room that the manual asks for an exec


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    require_containerd()
    directory = tmp_path_factory.mktemp("isolation")
    with enterable_directory() as outside:
        machine = ContainerdMachine(outside)
        machine.start()
        place = machine.agent(directory / "agent")
        try:
            asyncio.run(prepare(machine, place, directory))
            yield place
            asyncio.run(place.purge())
            assert place.leftovers() == []
        finally:
            machine.stop()


async def prepare(machine, place, directory):
    build_image(
        directory / "server.tar",
        SERVER,
        entrypoint=["/bin/sh", "-c", SHOW, "entry"],
        cmd=["from-image"],
        env={"GREETING": "hello"},
        user="web:staff",
        working_dir="/www",
        stop_signal="SIGQUIT",
    )
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), node_name="n1")
    await runtime.start()
    await runtime.import_image(machine.box_archive)
    await runtime.import_image(directory / "server.tar")
    await runtime.close()


@pytest_asyncio.fixture
async def runtime(place):
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), node_name="n1")
    await runtime.start()
    yield runtime
    # Remove the replicas concurrently, so that their nftables updates are batched.
    await asyncio.gather(*(runtime.remove_sandbox(view.replica_id) for view in await runtime.list()))
    await runtime.close()
    assert place.replica_leftovers() == []


def make(script, *, name="r1", limits=None, image=BOX, workload_context=None, **fields):
    if limits is not None:
        fields["resources"] = Resources(limits, limits)
    if script:
        fields["command"] = ("/bin/sh", "-c", script)
    container = Container(name="main", image=image, **fields)
    spec = WorkloadSpec(containers=(container,), security_context=workload_context)
    return Sandbox(name, "default", "web", 1, spec)


async def start(runtime, sandbox):
    await runtime.ensure_sandbox(sandbox)
    await runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=0)


async def finished(runtime, sandbox):
    """The container once it has exited, and what it printed."""
    return await exited_container(runtime, sandbox.replica_id), runtime.log_path(sandbox.replica_id, "main").read_text()


async def run(runtime, script, **changes):
    sandbox = make(script, **changes)
    await start(runtime, sandbox)
    return await finished(runtime, sandbox)


async def run_exec(runtime, sandbox, script, **changes):
    session = await runtime.exec(ExecRequest(sandbox.replica_id, "main", ("/bin/sh", "-c", script), **changes))
    try:
        output = b"".join([data async for _, data in session.output()])
        return await session.wait(), output.decode()
    finally:
        await session.close()


# --- limits ---


async def test_memory_over_the_limit_is_oom_killed_even_if_no_event_is_read(runtime):
    limits = ResourceAmounts(memory_bytes=32 * MIB)
    view, _ = await run(runtime, "busybox dd if=/dev/zero of=/dev/null bs=120M count=1", limits=limits)
    assert (view.exit_code, view.oom_killed) == (137, True)


async def test_oom_kill_of_a_child_is_reported_only_if_the_program_fails(runtime):
    limits = ResourceAmounts(memory_bytes=32 * MIB)
    failing = "busybox dd if=/dev/zero of=/dev/null bs=120M count=1; exit 3"
    view, _ = await run(runtime, failing, limits=limits)
    assert (view.exit_code, view.oom_killed) == (3, True)
    view, _ = await run(runtime, failing.replace("exit 3", "exit 0"), name="r2", limits=limits)
    assert (view.exit_code, view.oom_killed) == (0, False)


async def test_a_killed_container_is_not_called_oom_killed(runtime):
    view, _ = await run(runtime, "exit 137", limits=ResourceAmounts(memory_bytes=32 * MIB))
    assert (view.exit_code, view.oom_killed) == (137, False)


async def test_the_cpu_quota_holds_within_a_tenth(runtime, place):
    sandbox = make("while :; do :; done", limits=ResourceAmounts(cpu_millis=250))
    await start(runtime, sandbox)
    favour(place.config.cgroup_prefix)

    async def share():
        began = time.monotonic()  # taken before the first sample, so that a slow response cannot inflate the share
        before = await runtime.stats("r1", "main")
        await asyncio.sleep(1.2)
        after, ended = await runtime.stats("r1", "main"), time.monotonic()
        return (after.cpu_usage_us - before.cpu_usage_us) / 1e6 / (ended - began) / 0.25

    shares = []
    for _ in range(4):  # a busy machine may give less than the quota; never more
        shares.append(await share())
        assert shares[-1] < 1.1
        if shares[-1] > 0.9:
            return
    raise AssertionError(shares)


@pytest.mark.soak
async def test_the_pids_limit_holds_for_execs_as_well(runtime):
    sandbox = make(WAIT, limits=ResourceAmounts(pids=LOWEST_PIDS))
    await start(runtime, sandbox)
    spawn = "i=0; while [ $i -lt 20 ]; do sleep 50 & i=$((i+1)); done; echo all-started"
    code, output = await run_exec(runtime, sandbox, spawn)
    assert code != 0
    assert "all-started" not in output
    assert (await runtime.stats("r1", "main")).pids <= LOWEST_PIDS


async def test_exec_starts_with_as_few_free_pids_as_the_manual_states(runtime):
    sandbox = make(WAIT, limits=ResourceAmounts(pids=LOWEST_PIDS))
    await start(runtime, sandbox)
    for _ in range(15):  # repeated, because the number of runc's threads varies
        assert await run_exec(runtime, sandbox, "echo ok") == (0, "ok\n")


async def test_limits_are_in_the_agents_own_cgroup(runtime, place):
    await start(runtime, make(WAIT))
    assert any(path.endswith("/r1.main") for path in map(str, place.replica_leftovers()))
    code, output = await run_exec(runtime, make(WAIT), "cat /proc/self/cgroup; ls /sys/fs/cgroup")
    assert code == 0
    assert place.config.cgroup_prefix not in output, "the cgroup namespace hides where it is"


# --- privileges ---


def status(text):
    return {key: value.strip() for key, _, value in (line.partition(":") for line in text.splitlines())}


@pytest.mark.parametrize("context", [None, SecurityContext(capabilities=Capabilities(drop=("ALL",)))])
async def test_capabilities_and_no_new_privileges_for_container_and_exec(runtime, context):
    sandbox = make(f"cat /proc/self/status; {WAIT}", security_context=context)
    await start(runtime, sandbox)
    _, by_exec = await run_exec(runtime, sandbox, "cat /proc/self/status")
    # chown, dac_override, fowner, fsetid, kill, setgid, setuid, net_bind_service
    expected = 0 if context else sum(1 << n for n in (0, 1, 3, 4, 5, 6, 7, 10))
    own = runtime.log_path("r1", "main").read_text()
    for text in (own, by_exec):
        found = status(text)
        assert found["NoNewPrivs"] == "1"
        assert found["Seccomp"] == "2"
        assert int(found["CapBnd"], 16) == int(found["CapEff"], 16) == expected


@pytest.mark.parametrize(
    "script",
    [
        "busybox unshare -U true",
        "busybox unshare -m true",
        "busybox mount -t tmpfs none /tmp",
        "busybox chroot / true",
        "busybox hostname changed",
        "busybox date -s 2001-01-01 2>&1 | grep -q permitted && exit 1",
        "busybox mknod /tmp/sda b 8 0",
        "echo 1 > /proc/sys/kernel/panic",
        "echo 1 > /sys/kernel/profiling",
        "cat /proc/kcore | head -c 1 | grep -q . && exit 0; exit 1",
        "busybox ip link add d0 type dummy",
    ],
)
async def test_operations_that_escape_the_container_fail(runtime, script):
    view, output = await run(runtime, script)
    assert view.exit_code != 0, output


async def test_unshare_is_refused_by_the_filter_with_eperm(runtime):
    view, output = await run(runtime, "busybox unshare -U true")
    assert view.exit_code != 0
    assert "Operation not permitted" in output
    free = SecurityContext(seccomp_profile=SecurityProfile("Unconfined"))
    _, output = await run(runtime, "busybox unshare -U true && echo made", name="r2", security_context=free)
    assert "made" in output, "this kernel allows it without the filter, so the filter denied it"


async def test_a_strict_filter_still_runs_a_shell(runtime):
    context = SecurityContext(seccomp_profile=SecurityProfile("Strict"), capabilities=Capabilities(drop=("ALL",)))
    view, output = await run(runtime, "echo $((1+1)) | cat; ls / | wc -l", security_context=context)
    assert view.exit_code == 0
    assert output.startswith("2\n")


async def test_a_read_only_root_has_writable_memory_only(runtime):
    context = SecurityContext(read_only_root_filesystem=True)
    view, output = await run(
        runtime, "echo x > /dev/shm/ok && echo shm; touch /etc/no; touch /root/no", security_context=context
    )
    assert view.exit_code != 0
    assert "shm\n" in output
    assert output.count("Read-only file system") == 2


async def test_writable_layer_is_reset_between_attempts(runtime):
    sandbox = make("test -e /marker && exit 7; touch /marker; exit 1")
    await start(runtime, sandbox)
    assert (await finished(runtime, sandbox))[0].exit_code == 1
    await runtime.start_container(sandbox, sandbox.spec.containers[0], attempt=1)
    assert (await finished(runtime, sandbox))[0].exit_code == 1


# --- users, command, environment ---


async def test_the_images_own_settings_are_used(runtime):
    view, output = await run(runtime, "", image=SERVER)
    assert view.exit_code == 0
    lines = output.splitlines()
    assert lines == ["10001", "50", "50", "/www", "hello", "/", "r1", "args: entry from-image"]


async def test_args_command_directory_and_environment_override_the_image(runtime):
    _, output = await run(runtime, "", image=SERVER, args=("other", "two"), env=(EnvVar("GREETING", "hi"),))
    assert output.splitlines()[-1] == "args: entry other two"
    assert "hi" in output.splitlines()
    _, output = await run(
        runtime, "pwd; echo $CLOUDLESS_REPLICA $CLOUDLESS_WORKLOAD $CLOUDLESS_NODE", name="r2", working_dir="/tmp"
    )
    assert output.splitlines() == ["/tmp", "r2 web n1"]


async def test_run_as_user_and_the_refusal_of_root(runtime):
    context = SecurityContext(run_as_user=4242, run_as_group=4343, run_as_non_root=True)
    _, output = await run(runtime, "id -u; id -g", workload_context=context)
    assert output.splitlines() == ["4242", "4343"]
    with pytest.raises(InvalidArgument) as refused:
        await run(runtime, "id", name="r2", workload_context=SecurityContext(run_as_non_root=True))
    assert refused.value.reason == "RunAsNonRoot"


async def test_an_explicitly_added_capability_reaches_a_non_root_user(runtime):
    context = SecurityContext(run_as_user=4242, capabilities=Capabilities(drop=("ALL",), add=("CHOWN",)))
    view, output = await run(
        runtime, "cp /bin/busybox /tmp/x; chown 1:1 /tmp/x && echo owned", security_context=context
    )
    assert "owned" in output, view


async def test_a_low_port_needs_no_privilege(runtime):
    context = SecurityContext(run_as_user=4242, capabilities=Capabilities(drop=("ALL",)))
    script = "busybox httpd -p 80 -h / && echo listening"
    _, output = await run(runtime, script, security_context=context)
    assert "listening" in output


async def test_an_exec_runs_as_the_containers_user_with_its_groups(runtime):
    sandbox = make(WAIT, image=SERVER, workload_context=SecurityContext(run_as_user=10001))
    await start(runtime, sandbox)
    assert await run_exec(runtime, sandbox, "id -u; id -G; echo $GREETING") == (0, "10001\n10001 50\nhello\n")


async def test_the_images_stop_signal_is_used(runtime):
    script = "trap 'exit 33' QUIT; trap '' TERM; echo ready; while :; do sleep 100 & wait $!; done"
    sandbox = make(script, image=SERVER)
    await start(runtime, sandbox)
    await eventually(lambda: runtime.log_path("r1", "main").read_text(), lambda text: "ready" in text)
    await runtime.stop_container("r1", "main", grace_ms=10_000)
    assert (await finished(runtime, sandbox))[0].exit_code == 33


@pytest.mark.soak
async def test_final_output_is_kept_in_both_streams(runtime):
    """A shim that gets one file for both streams loses the end of stderr about once in twenty runs."""
    names = [f"r{n}" for n in range(40)]
    outputs = await asyncio.gather(*(run(runtime, "echo out; echo err >&2; exit 3", name=name) for name in names))
    assert {"".join(sorted(text.splitlines(keepends=True))) for _, text in outputs} == {"err\nout\n"}


# --- refusals ---


def container(**fields):
    return Container(**({"name": "main", "image": BOX, "command": ("/bin/true",)} | fields))


def secured(**fields):
    return container(security_context=SecurityContext(**fields))


@pytest.mark.parametrize(
    ("refused_container", "error", "reason"),
    [
        (secured(capabilities=Capabilities(add=("NOT_THERE",))), InvalidArgument, "UnknownCapability"),
        (secured(runtime_class_name="kata"), FailedPrecondition, "FeatureMissing"),
        (secured(seccomp_profile=SecurityProfile("Other")), InvalidArgument, "UnknownProfile"),
        (container(command=()), InvalidArgument, "NoCommand"),
        (container(command=("/no/such/program",)), InvalidArgument, "CommandNotFound"),
        (container(command=("/etc/passwd",)), InvalidArgument, "CommandNotExecutable"),
        (container(working_dir="relative"), InvalidArgument, "BadWorkingDirectory"),
        (container(working_dir="/etc/passwd/x"), InvalidArgument, "StartFailed"),
        (container(image="cloudless.test/absent:1"), FailedPrecondition, "ImageMissing"),
    ],
)
async def test_unstartable_container_is_refused_with_its_reason(runtime, refused_container, error, reason):
    sandbox = Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=(refused_container,)))
    await runtime.ensure_sandbox(sandbox)
    with pytest.raises(error) as refused:
        await runtime.start_container(sandbox, refused_container, attempt=0)
    assert refused.value.reason == reason
    (view,) = await runtime.list()
    assert view.containers == ()


async def test_missing_image_error_has_a_hint(runtime):
    with pytest.raises(FailedPrecondition, match=r"cloudless\.test/absent:1") as refused:
        await run(runtime, "true", image="cloudless.test/absent:1")
    assert "cloudlessctl image pull" in refused.value.remedy
    assert "image import" in refused.value.remedy


OWN_USERS = """
id -u; awk '{print $1, $3}' /proc/self/uid_map; stat -c %u:%g /bin /data; ls /sys/class/net | tr '\\n' ' '; echo
touch /made /data/made && chown 7:8 /made /data/made && stat -c %u:%g /made /data/made
cat /proc/sys/net/ipv4/ping_group_range; echo ready; exec sleep 1000
"""


async def test_user_namespace_maps_root_to_an_unprivileged_host_user(place, runtime):
    container = Container(
        name="main",
        image=BOX,
        command=("/bin/sh", "-c", OWN_USERS),
        volume_mounts=(VolumeMount("data", "/data"),),
        resources=Resources(limits=ResourceAmounts(storage_bytes=16 * MIB)),
    )
    volumes = (Volume("data", EphemeralVolume(16 * MIB)),)
    context = SecurityContext(host_users=False)
    spec = WorkloadSpec(containers=(container,), security_context=context, volumes=volumes)
    replicas = [Sandbox(name, "default", "web", 1, spec) for name in ("r1", "r2")]
    for sandbox in replicas:
        await runtime.ensure_sandbox(sandbox)
    started = await runtime.start_container(replicas[0], container, attempt=0)
    text = await printed(runtime, "r1")
    assert text.split("\n")[:-1] == [*("0", "0 65536", "0:0", "0:0", "eth0 lo ", "7:8", "7:8", "0\t65535", "ready")]
    first = Path(f"/proc/{started.pid}").stat().st_uid
    assert first >= 2**30
    assert (place.data_dir / "volumes" / "r1" / "volumes" / "data" / "made").stat().st_uid == first + 7
    other = await runtime.start_container(replicas[1], container, attempt=0)
    assert abs(Path(f"/proc/{other.pid}").stat().st_uid - first) >= 65_536, "two replicas share no user"
    # A single stream keeps the lines in order.
    script = "id -u; touch /by-exec; stat -c %u /by-exec; mount -t tmpfs x /mnt 2>&1"
    code, output = await execute(runtime, "r1", script)
    assert (code != 0, output.split()[:2]) == (True, ["0", "0"])
    assert await copied(runtime, "r1", "/data/copied") == first
    # a restarted agent reuses the same ids for the next attempt
    await runtime.close()
    await runtime.start()
    await runtime.stop_container("r1", "main", grace_ms=0)
    again = await runtime.start_container(replicas[0], container, attempt=1)
    assert Path(f"/proc/{again.pid}").stat().st_uid == first


async def printed(runtime, replica, last="ready"):
    """Returns the container's output once it includes this line."""
    return await eventually(runtime.log_path(replica, "main").read_text, lambda text: text.endswith(f"{last}\n"))


async def execute(runtime, replica, script):
    # One stream for both outputs: two pipes do not keep the order of their lines.
    session = await runtime.exec(ExecRequest(replica, "main", ("/bin/sh", "-c", f"exec 2>&1; {script}")))
    try:
        output = b"".join([data async for _, data in session.output()])
        return await session.wait(), output.decode()
    finally:
        await session.close()


async def copied(runtime, replica, path):
    """The host uid of a file that is copied into the container."""
    access = await runtime.files(replica, "main")
    plan = Plan(
        root=access.root, mounted_at=access.mounted_at, working_dir="/", path=path, upload=True, contents=False,
        pid=access.pid, uid=access.uid, gid=access.gid, groups=access.groups, capabilities=access.capabilities,
    )  # fmt: skip
    copier = await asyncio.create_subprocess_exec(
        sys.executable, "-I", "-m", "cloudless.agent.copier", json.dumps(dataclasses.asdict(plan)),
        stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    archive = header(Entry("file", Kind.FILE, size=3)) + b"abc" + padding(3) + END
    _, said = await copier.communicate(b"g" + archive)
    assert json.loads(said.splitlines()[-1])["files"] == 1, said
    return Path(f"{access.root}{path}").stat().st_uid
