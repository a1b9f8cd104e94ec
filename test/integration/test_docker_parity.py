"""The same images and the same probe under a real dockerd and under the agent's runtime.

The probe prints facts as `name=value`. A fact may differ only if docs/runtimes.md lists it with a reason, and each
row of that list has to name a fact that differs.
"""

import asyncio
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial

import pytest
import pytest_asyncio

from cloudless.agent.runtime_api import Sandbox
from cloudless.core.spec import Container, EnvVar, ResourceAmounts, Resources, SecurityContext, WorkloadSpec
from cloudless.testing.containers.replicas import running_replicas
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import ContainerdMachine, enterable_directory
from cloudless.testing.fixtures.docker import ROOT, running_docker
from cloudless.testing.images.layered_image import Member, directory, symlink, write_image
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("docker-parity")]

MIB = 2**20
PROBE = r"""#!/bin/sh
for number in 2 3 15 37; do trap "exit $((100 + number))" $number; done
tr '\0' '\n' < /proc/$$/environ | sed 's/^/env:/'
echo "hostname=$(hostname) $(cat /etc/hostname)"
echo "hostname:resolves=$(hostname -i | grep -cFx "$(ip -4 -o addr show eth0 | awk -F'[ /]+' '{print $4}')")"
echo "localhost=$(awk '/[ \t]localhost/ {print $1}' /etc/hosts | xargs)"
echo "process=$([ $$ = 1 ] && echo first || echo "child of $PPID") in $PWD, umask $(umask), arguments $*"
echo "stdin=$(readlink /proc/$$/fd/0 | cut -d: -f1)"
echo "stdout:by-name=yes" >> /dev/stdout
echo "oom_score_adj=$(cat /proc/$$/oom_score_adj)"
awk '/^(Uid|Gid|Groups|NoNewPrivs|Seccomp|SigIgn):/ {sub(":[ \t]*", "="); print "status:" $0}' /proc/$$/status
for set in Bnd Eff; do
    mask=0x$(awk "/^Cap$set/ {print \$2}" /proc/$$/status)
    for bit in $(seq 0 40); do [ $((mask >> bit & 1)) = 0 ] || echo "capability:$bit:$set=yes"; done
done
awk -F'  +' 'NR > 1 {gsub(" ", "-", $1); print "rlimit:" $1 "=" $2, $3}' /proc/$$/limits
for name in net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range kernel.shmmax; do
    echo "sysctl:$name=$(sysctl -n $name)"
done
stat -c 'file:%n=%F %a %u:%g %t,%T' /dev/* /dev/pts/* /.[a-z]* /* /etc/* /sbin/* 2>/dev/null
echo "shm:size=$(df -k /dev/shm | awk 'NR == 2 {print $2}')"
echo "shm:content=$(ls /dev/shm)"
awk '{
    for (dash = 7; $dash != "-"; dash++);
    print "mount:" $5 "=" ($5 ~ "^/($|dev|proc|sys)" && $5 != "/dev/init" ? $(dash + 1) : "bind")
    count = split($6, flags, ",")
    for (i = 1; i <= count; i++) if (flags[i] ~ /^(ro|nosuid|nodev|noexec)$/) print "mount:" $5 ":" flags[i] "=yes"
}' /proc/$$/mountinfo
cd /sys/fs/cgroup
for file in memory.max memory.swap.max cpu.max cpu.weight pids.max memory/memory.limit_in_bytes \
    memory/memory.memsw.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us cpu/cpu.shares pids/pids.max; do
    case $file in *swap* | *memsw*) name=swap ;; *weight | *shares) name=cpu-weight ;; *) name=${file%%[./]*} ;; esac
    [ ! -e $file ] || echo "limit:$name:${file#*/}=$(cat $file)"
done
find /data | xargs stat -c 'volume:%n=%F %a %u:%g %N'
echo "volume:seed=$(cat /data/seed) $(stat -c %Y /data/seed)"
for place in /data /absent /tmp /dev/shm; do
    echo "kept:$place=$(ls $place/mark 2>/dev/null)"
    echo "writable:$place=$(touch $place/mark 2>/dev/null && echo yes)"
done
echo end of probe
while :; do sleep 100 & wait $!; done
"""
END = "end of probe\n"
LAYER = [
    Member("bin/probe", PROBE, mode=0o755),
    directory("sbin"),
    Member("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:1500:1500::/home/app:/bin/sh\n"),
    Member("etc/group", "root:x:0:\nwheel:x:10:root\napp:x:1500:\nextra:x:1600:app\n"),
    directory("data", mode=0o3775, owner=1500),
    directory("data/sub", mode=0o755, owner=1600),
    Member("data/seed", "from the image", owner=1500),
    symlink("data/link", "/etc/passwd", owner=1500),
]
CONFIG = {
    "Entrypoint": ["/bin/probe"],
    "Cmd": ["from", "image"],
    "Env": ["FROM_IMAGE=a b"],
    "Volumes": {"/data": {}, "/absent": {}},
}


@dataclass(frozen=True)
class Case:
    """An image's configuration, and the same options in Docker's terms (`flags`) and in those of a manifest."""

    config: dict
    flags: tuple = ()
    container: dict = field(default_factory=dict)
    workload: dict = field(default_factory=dict)


LIMITS = ResourceAmounts(cpu_millis=1500, memory_bytes=96 * MIB, pids=50)
CASES = {
    "root": Case({}),
    "named-user": Case({"User": "app", "StopSignal": "SIGRTMIN+3", "WorkingDir": "/made/at/start"}),
    "user-and-group": Case({"User": "app:wheel", "StopSignal": "3", "Env": ["HOME=/x", "HOSTNAME=y", "PATH=/bin"]}),
    "unknown-user": Case({"User": "4242", "StopSignal": "INT"}),
    "options": Case(
        {"User": "app"},
        flags=(
            *("--init", "--read-only", "--shm-size=200m", "--env=FROM_IMAGE=replaced"),
            *("--cpus=1.5", "--memory=96m", "--pids-limit=50"),
        ),
        container={
            "init": True,
            "env": (EnvVar("FROM_IMAGE", "replaced"),),
            "resources": Resources(limits=LIMITS),
            "security_context": SecurityContext(read_only_root_filesystem=True),
        },
        workload={"shm_size_bytes": 200 * MIB},
    ),
}


def image(name):
    return f"cloudless.test/{name}:1"


def facts(log, exit_code):
    """Those of the last run in a log."""
    lines = log.split(END)[-2].splitlines()
    return dict(line.partition("=")[::2] for line in lines) | {"stop-signal": str(exit_code - 100)}


def under_docker(place, archives):
    """The facts of each case, by its name and attempt."""
    found = {}
    place.mkdir()
    with running_docker(place) as docker:
        for name, case in CASES.items():
            docker("load", "--input", str(archives[name]))
            docker("create", f"--name={name}", f"--hostname={name}", *case.flags, image(name))
            for attempt in (0, 1):
                docker("start", name)
                log = until(partial(docker, "logs", name), lambda log, attempt=attempt: log.count(END) > attempt)
                docker("stop", name)
                found[name, attempt] = facts(log, int(docker("wait", name)))
    return found


async def under_agent(place, archives):
    found = {}
    machine = ContainerdMachine(place)
    machine.start()
    try:
        async with running_replicas(machine.agent(place / "agent"), *archives.values()) as replicas:
            for name, case in CASES.items():
                container = Container(name="main", image=image(name), **case.container)
                sandbox = Sandbox(
                    name, "default", "web", 1, WorkloadSpec(containers=(container,), **case.workload), keeps_layers=True
                )
                for attempt in (0, 1):
                    await replicas.start(sandbox, attempt=attempt)
                    log = await replicas.logged(sandbox, END, times=attempt + 1)
                    await replicas.runtime.stop_container(name, "main", grace_ms=10_000)
                    found[name, attempt] = facts(log, await replicas.exit_code(sandbox))
    finally:
        machine.stop()
    return found


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def observed():
    """The facts under Docker and under the agent."""
    require_containerd()
    with enterable_directory() as place:
        archives = {
            name: write_image(place / f"{name}.tar", image(name), LAYER, config=CONFIG | case.config)
            for name, case in CASES.items()
        }
        return await asyncio.to_thread(under_docker, place / "docker", archives), await under_agent(place, archives)


@pytest.fixture(scope="module")
def differences(observed):
    """By the name of the fact: an example of Docker's value and the agent's."""
    docker, agent = observed
    return {
        name: (run, docker[run].get(name), agent[run].get(name))
        for run in docker
        for name in docker[run].keys() | agent[run].keys()
        if docker[run].get(name) != agent[run].get(name)
    }


# By the row of the page that describes it: patterns for the names of the facts that differ.
DOCUMENTED = {
    "Variables": ["env:CLOUDLESS_*"],
    "Capabilities": [f"capability:{number}:*" for number in (8, 13, 18, 27, 29, 31)],
    "Privileges": [
        "status:NoNewPrivs",
        *(f"mount:{path}:{option}" for path in ("/data", "/absent") for option in ("nosuid", "nodev")),
        "mount:/proc/interrupts*",
    ],
    "Name files": ["mount:/etc/hosts:*", "mount:/etc/hostname:*", "mount:/etc/resolv.conf:*"],
    "Docker's files": ["file:/.dockerenv", "file:/etc/mtab"],
    "Init": ["file:/dev/init", "mount:/dev/init*", "file:/sbin/docker-init", "mount:/sbin/docker-init*"],
    "Out of memory": ["oom_score_adj"],
    "Limits": ["limit:pids:*", "limit:swap:*"],
    "CPU weight": ["limit:cpu-weight:*"],
}


def documented():
    """The patterns of each row of the table of differences."""
    section = (ROOT / "docs/runtimes.md").read_text().partition("### Differences from Docker")[2].partition("\n#")[0]
    rows = [line.strip("|").split("|") for line in section.splitlines() if line.startswith("|")][2:]
    assert all(len(row) == 3 and all(cell.strip() for cell in row) for row in rows), "a difference needs its reason"
    return [DOCUMENTED[row[0].strip()] for row in rows]


def test_each_difference_from_docker_is_documented(differences):
    patterns = [pattern for row in documented() for pattern in row]
    unlisted = [name for name in sorted(differences) if not any(fnmatchcase(name, each) for each in patterns)]
    assert not unlisted, "\n".join(f"{name}: {differences[name]}" for name in unlisted)


def test_each_documented_difference_exists(differences):
    """By row, because some facts exist only on some kernels, such as the limit of swap."""
    stale = [row for row in documented() if not any(fnmatchcase(name, each) for name in differences for each in row)]
    assert stale == []


def test_the_probe_observes_what_it_compares(observed):
    """A probe that fails in the same way on both sides would show no difference."""
    for runs in observed:
        assert [runs[name, 0]["stop-signal"] for name in CASES] == ["15", "37", "3", "2", "15"]
        first, second = runs["options", 0], runs["options", 1]
        assert first["process"] == "child of 1 in /, umask 0022, arguments from image"
        assert first["env:FROM_IMAGE"] == "replaced"
        assert first["status:Groups"].split() == ["1500", "1600"]
        assert (first["hostname"], first["hostname:resolves"]) == ("options options", "1")
        assert first["file:/dev/null"] == "character special file 666 0:0 1,3"
        assert (first["shm:size"], first["mount:/:ro"], first["limit:pids:pids.max"]) == ("204800", "yes", "50")
        assert first["volume:seed"] == "from the image 1000000000"
        assert (first["kept:/data"], second["kept:/data"]) == ("", "/data/mark")
