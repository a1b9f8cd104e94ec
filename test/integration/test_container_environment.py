"""What an image expects of its container, and what the containers of one replica share, on a real containerd."""

import asyncio
import itertools
import subprocess
import tarfile

import pytest
import pytest_asyncio

from cloudless.agent.runtime_api import Sandbox
from cloudless.core.spec import (
    Container,
    EphemeralVolume,
    ResourceAmounts,
    Resources,
    SecurityContext,
    Volume,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.dev import mounts
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.testing.containers.replicas import running_replicas
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import ContainerdMachine, enterable_directory
from cloudless.testing.images.layered_image import Member, directory, symlink, write_image

pytestmark = [
    pytest.mark.containerd,
    pytest.mark.xdist_group("container-environment"),
    pytest.mark.asyncio(loop_scope="module"),
]

PLAIN, NIX, DATA, LINKS, FILE = (f"cloudless.test/{name}:1" for name in ("plain", "nix", "data", "links", "file"))
MIB = 2**20
ANY_USERS = pytest.mark.parametrize("host_users", [True, False], ids=["host-users", "user-namespace"])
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
    data = [directory("data", mode=0o750, owner=1500), directory("srv", mode=0o750, owner=1500)]
    below = [*data, Member("data/deleted"), directory("data/opaque"), Member("data/opaque/hidden")]
    above = [
        *data,
        Member("data/.wh.deleted"),
        directory("data/opaque"),
        Member("data/opaque/.wh..wh..opq"),
        Member("data/seed", "from the image\n", mode=0o640, owner=1500),
        Member("data/same", "data/seed", tarfile.LNKTYPE, 0o640, 1500),
        Member("srv/seed", bytes(2 * MIB), owner=1500),
    ]
    volumes = {"/data/": {}, "/sys/fs/cgroup": {}}
    yield write_image(place / "data.tar", DATA, below, above, config={"User": "1500:1500", "Volumes": volumes})
    outside = place / "outside"
    outside.mkdir()
    (outside / "host-only").touch()
    links = [
        directory("real"),
        Member("real/seed"),
        symlink("real/out", str(outside)),
        symlink("inside", "/../../real"),
        symlink("escape", str(outside)),
    ]
    yield write_image(place / "links.tar", LINKS, links, config={"Volumes": {"/inside": {}, "/escape": {}}})
    yield write_image(place / "file.tar", FILE, config={"Volumes": {"/bin/busybox": {}}})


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


def limited(storage_bytes):
    return Resources(limits=ResourceAmounts(storage_bytes=storage_bytes))


@ANY_USERS
@pytest.mark.parametrize("storage_bytes", [0, 8 * MIB])
async def test_a_volume_of_the_image_is_filled_writable_and_kept(replicas, host_users, storage_bytes):
    script = "cd /data; stat -c '%n %u:%g %a' . *; ls opaque; stat -c %h same; rm -f seed; touch new"
    context = SecurityContext(host_users=host_users, read_only_root_filesystem=True)
    sandbox = replica(shell(script, image=DATA, resources=limited(storage_bytes)), security_context=context)
    top, opaque, same = ". 1500:1500 750", "opaque 0:0 755", "same 1500:1500 640"
    assert (await replicas.run(sandbox)).splitlines() == [top, opaque, same, "seed 1500:1500 640", "2"]
    assert (await replicas.run(sandbox, attempt=1)).splitlines() == [top, "new 1500:1500 644", opaque, same, "1"]


async def test_a_volume_of_the_image_shares_the_storage_limit_with_the_layer(replicas):
    script = """
        ls /tmp
        for file in /data/$(ls /data | wc -l) /tmp/layer; do
            dd if=/dev/zero of=$file bs=1M count=6 2>/dev/null && echo fits || echo full
        done
    """
    sandbox = replica(shell(script, image=DATA, resources=limited(10 * MIB)))
    assert await replicas.run(sandbox) == "fits\nfull\n"
    assert await replicas.run(sandbox, attempt=1) == "full\nfull\n", "the layer is new, and the volume is not"


async def test_image_symlinks_cannot_redirect_the_copy_to_the_host(replicas):
    output = await replicas.run(replica(shell("find /real/ /escape/ -mindepth 1 | sort", image=LINKS)))
    assert output == "/real/out\n/real/seed\n"
    assert list(replicas.place.data_dir.rglob("volumes/*/host-only")) == []


async def test_a_volume_over_a_file_is_refused(replicas):
    with pytest.raises(InvalidArgument, match="'/bin/busybox': the image has a file there"):
        await replicas.start(replica(shell("true", image=FILE)))


def with_volume(script, volume, path="/srv", **fields):
    container = shell(script, image=DATA, volume_mounts=(VolumeMount("v", path),))
    return replica(container, volumes=(Volume("v", volume),), **fields)


@ANY_USERS
@pytest.mark.parametrize("size_bytes", [0, 8 * MIB])
async def test_a_volume_from_the_image_is_filled_once(replicas, host_users, size_bytes):
    sandbox = with_volume(
        "stat -c '%u %a' /srv; ls /srv; rm -f /srv/seed",
        EphemeralVolume(size_bytes, from_image=True),
        security_context=SecurityContext(host_users=host_users),
    )
    assert await replicas.run(sandbox) == "1500 750\nseed\n"
    assert await replicas.run(sandbox, attempt=1) == "1500 750\n"


async def test_an_empty_volume_of_the_manifest_replaces_that_of_the_image(replicas):
    sandbox = with_volume("ls /data; grep -c ' /data ' /proc/mounts", EphemeralVolume(), "/data")
    assert await replicas.run(sandbox) == "1\n"


async def test_files_that_exceed_the_volume_are_refused_at_each_start(replicas):
    sandbox = with_volume("true", EphemeralVolume(MIB, from_image=True))
    for attempt in (0, 1):
        with pytest.raises(FailedPrecondition, match="cannot copy '/srv' of the image to its volume: No space"):
            await replicas.start(sandbox, attempt=attempt)


@ANY_USERS
async def test_an_init_reaps_orphans_and_forwards_the_stop_signal(replicas, host_users):
    context = SecurityContext(host_users=host_users, read_only_root_filesystem=True)
    sandbox = replica(shell("echo ready; exec sleep 600", image=NIX, init=True), security_context=context)
    await replicas.start(sandbox)
    await replicas.logged(sandbox, "ready")
    # a zombie stays in /proc
    orphan = "pid=$(sleep 0.1 >/dev/null & echo $!); for i in $(seq 200); do [ -e /proc/$pid ] || exec echo reaped"
    assert await replicas.exec(sandbox, orphan + "; sleep 0.05; done") == "reaped\n"
    await replicas.runtime.stop_container(sandbox.replica_id, "main", grace_ms=20_000)
    assert await replicas.exit_code(sandbox) == 143


@pytest.mark.parametrize("containers", [1, 2])
@pytest.mark.parametrize(("size_bytes", "size_kib"), [(0, 65536), (256 * MIB, 262144)])
async def test_the_size_of_dev_shm(replicas, containers, size_bytes, size_kib):
    both = (shell("df -k /dev/shm | awk 'NR == 2 {print $2}'"), shell("true", name="side"))
    assert await replicas.run(replica(*both[:containers], shm_size_bytes=size_bytes)) == f"{size_kib}\n"


@ANY_USERS
async def test_containers_of_a_replica_share_resources_like_a_pod(replicas, host_users):
    kinds = ("net", "ipc", "uts", "pid", "mnt")
    script = f"for kind in {' '.join(kinds)}; do readlink /proc/self/ns/$kind; done; hostname; ls /dev/shm; "
    containers = (shell(WAIT), shell(WAIT, name="side", image=NIX))
    ours, other = (replica(*containers, security_context=SecurityContext(host_users=host_users)) for _ in range(2))
    for sandbox, name in ((ours, "main"), (ours, "side"), (other, "main")):
        await replicas.start(sandbox, name)
    await replicas.exec(ours, "touch /dev/shm/note", "side")
    await replicas.runtime.stop_container(ours.replica_id, "side", grace_ms=0)
    await replicas.start(ours, "side", attempt=1)
    main, side = [(await replicas.exec(ours, script, name)).splitlines() for name in ("main", "side")]
    assert [kind for kind, one, two in zip(kinds, main, side, strict=False) if one == two] == ["net", "ipc", "uts"]
    assert main[5:] == side[5:] == [ours.replica_id, "note"]
    assert set((await replicas.exec(other, script)).splitlines()) & set(main) == set()


async def test_volumes_and_sharing_come_back_after_the_node_lost_its_mounts(replicas):
    script = "ls /data /dev/shm; touch /data/new /dev/shm/note"
    sandbox = replica(shell(script, image=DATA, resources=limited(8 * MIB)), shell("ls /dev/shm", name="side"))
    await replicas.run(sandbox)
    for kind in ("volumes", "replicas"):
        for point in mounts.mounted_below(replicas.place.data_dir / kind / sandbox.replica_id):
            await asyncio.to_thread(subprocess.run, ["umount", point], check=True)
    assert (await replicas.run(sandbox, attempt=1)).split() == ["/data:", "new", "opaque", "same", "seed", "/dev/shm:"]
    assert await replicas.run(sandbox, "side") == "note\n"
