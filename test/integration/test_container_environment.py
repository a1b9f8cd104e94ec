"""What an image expects of its container, and what the containers of one replica share, on a real containerd."""

import itertools

import pytest
import pytest_asyncio

from cloudless.agent.runtime.base import Sandbox
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec
from cloudless.testing.containerd import ContainerdMachine, enterable_directory
from cloudless.testing.fabric import require_containerd
from cloudless.testing.layered_image import Member, directory, symlink, write_image
from cloudless.testing.replicas import running_replicas

pytestmark = [
    pytest.mark.containerd,
    pytest.mark.xdist_group("container-environment"),
    pytest.mark.asyncio(loop_scope="module"),
]

PLAIN, NIX = (f"cloudless.test/{name}:1" for name in ("plain", "nix"))
OWN_USERS = SecurityContext(host_users=False)
WAIT = "echo ready; while :; do sleep 100 & wait $!; done"
NUMBERS = itertools.count()


def images(place):
    yield write_image(place / "plain.tar", PLAIN, config={"StopSignal": "SIGRTMIN+3"})
    store = [
        directory("store"),
        Member("store/passwd", "app:x:1500:1500::/home/app:/bin/sh\n"),
        Member("store/group", "app:x:1500:\nextra:x:1600:app\n"),
    ]
    links = [directory("etc"), symlink("etc/passwd", "/store/passwd"), symlink("etc/group", "../store/group")]
    yield write_image(place / "nix.tar", NIX, store, links, config={"User": "app"})


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def replicas():
    require_containerd()
    with enterable_directory() as place:
        machine = ContainerdMachine(place)
        machine.start()
        try:
            async with running_replicas(machine.agent(place / "agent"), *images(place)) as running:
                yield running
        finally:
            machine.stop()


def shell(script, *, name="main", image=PLAIN, **fields):
    return Container(name=name, image=image, command=("/bin/sh", "-c", script), **fields)


def replica(*containers, **fields):
    return Sandbox(f"r{next(NUMBERS)}", "default", "web", 1, WorkloadSpec(containers=containers, **fields))


async def test_the_kernel_kills_workloads_first_under_memory_pressure(replicas):
    sandbox = replica(shell(WAIT))
    await replicas.start(sandbox)
    assert await replicas.exec(sandbox, "cat /proc/1/oom_score_adj /proc/self/oom_score_adj") == "1000\n1000\n"


@pytest.mark.parametrize("user", [0, 101])
async def test_stdout_and_stderr_open_by_name_in_a_user_namespace(replicas, user):
    script = "echo out >>/dev/stdout; echo err >>/dev/stderr; "
    context = SecurityContext(host_users=False, run_as_user=user)
    sandbox = replica(shell(script + WAIT), security_context=context)
    await replicas.start(sandbox)
    await replicas.logged(sandbox, "ready")
    assert sorted((await replicas.logged(sandbox, "\n", times=3)).splitlines()) == ["err", "out", "ready"]
    assert sorted((await replicas.exec(sandbox, script)).splitlines()) == ["err", "out"]


async def test_a_real_time_stop_signal_is_sent(replicas):
    sandbox = replica(shell(f"trap 'exit 37' 37; trap 'exit 15' TERM; {WAIT}"))
    await replicas.start(sandbox)
    await replicas.logged(sandbox, "ready")
    await replicas.runtime.stop_container(sandbox.replica_id, "main", grace_ms=20_000)
    assert await replicas.exit_code(sandbox) == 37


async def test_account_files_may_be_symbolic_links(replicas):
    output = await replicas.run(replica(shell("id -u; id -G; echo $HOME", image=NIX)))
    assert output == "1500\n1500 1600\n/home/app\n"
