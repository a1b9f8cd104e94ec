"""Replicas give way to the owner of a laptop, with root and cgroups and without: priority, the lent share, freezing."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from cloudless.agent.runtime import priority
from cloudless.agent.runtime.process.records import stat_fields
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.dev.processes import with_arguments
from cloudless.host import process_trees
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.rootless import rootless_node
from cloudless.testing.waiting import until

pytestmark = [
    pytest.mark.soak,
    pytest.mark.containerd,
    pytest.mark.xdist_group("owner-first"),
    pytest.mark.timeout(400),
]

IMAGE = "cloudless.local/spin:1"
LAPTOP = {"device-class": "laptop", "owner-allow-objects": "false", "owner-power": "any", "owner-when-hot": "continue"}
SPIN = "trap 'exit 0' TERM; while :; do :; done"


def plan(name, index, *runtimes):
    return AgentPlan(name, index, runtimes=runtimes, settings=LAPTOP, labels={"node": name})


ROOT = plan("root", 1, "containerd", "process")


@dataclass
class Device:
    name: str
    images: bool
    owner: Callable[..., str]
    restart: Callable[[], None]


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    directory, agents = tmp_path_factory.mktemp("owner-first"), [ROOT]
    with running_fabric(directory, tag="townf", agents=agents, in_process_ctl=True) as local:
        build_image(directory / "spin.tar", IMAGE, user="10001")
        yield local


@pytest.fixture(
    params=[
        "root-container",
        *(pytest.param(each, marks=pytest.mark.soak) for each in ("user-process", "root-process", "user-container")),
    ]
)
def device(fabric, request):
    name, images = request.param, request.param.endswith("container")

    def as_root(*words):
        command = [fabric.programs / "cloudless-agent", "owner", *words, f"--data-dir={fabric.directory}/agents/root"]
        return subprocess.run(command, capture_output=True, check=True, text=True).stdout

    def load():
        if images:
            fabric.ctl("image", "import", str(fabric.directory / "spin.tar"))

    if name.startswith("root"):
        load()
        yield Device("root", images, as_root, lambda: (fabric.kill("agent-root"), fabric.start_agent(ROOT)))
        as_root("set", "--unset", "cpu")
        as_root("resume")
        return
    with rootless_node(fabric, plan(name, 2 + images, "containerd" if images else "process")) as node:
        load()
        yield Device(
            name, images, lambda *w: node.agent("owner", *w).stdout, lambda: (fabric.kill(node.process), node.start())
        )


def find(mark):
    """The process whose last argument is `mark`."""
    return next((each.pid for each in with_arguments(lambda words: len(words) > 1 and words[-1] == mark)), 0)


def is_frozen(pid):
    cgroups = dict(line.split(":", 2)[1:] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    switches = (f"freezer{cgroups.get('freezer')}/freezer.state", f"{cgroups.get('')}/cgroup.freeze")
    states = [path.read_text().strip() for each in switches if (path := Path(f"/sys/fs/cgroup/{each}")).exists()]
    return process_trees.is_stopped(pid) or bool({"FROZEN", "1"} & set(states))


def has_idle_cpu(pid):
    if (cgroup := priority.cpu_cgroup(pid)).startswith("/townf-root/"):
        parent = next(Path("/sys/fs/cgroup").glob(f"**/{cgroup.split('/')[1]}/cpu.idle"))
        return parent.read_text().strip() == "1"
    session = Path(f"/proc/{pid}/autogroup")
    return os.sched_getscheduler(pid) == os.SCHED_IDLE and (not session.exists() or "nice 19" in session.read_text())


def millis_used(pid):
    """Over 300 ticks of the kernel's clock. A busy machine can only lower it."""

    def read():
        return int(float(Path("/proc/uptime").read_text().split()[0]) * 100), sum(map(int, stat_fields(pid)[11:13]))

    began, before = read()
    ended, after = until(read, lambda now: now[0] >= began + 300)
    return (after - before) * 1000 // (ended - began)


def test_a_job_gives_way_keeps_to_the_share_and_is_frozen_by_a_pause(fabric, device):
    mark = f"spin-{device.name}-{os.getpid()}"
    command = ["/bin/sh", "-c", SPIN, mark]
    main = {"name": "main", "resources": {"requests": {"cpu": "50m"}, "limits": {"cpu": "1"}}}
    main |= {"image": IMAGE, "command": command} if device.images else {"process": command}
    spec = {"type": "job", "containers": [main], "placement": {"nodeSelector": {"node": device.name}}}
    spec["termination"] = {"gracePeriod": "1h"}  # only a thawed program can exit in time
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "spin"}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    pid = until(lambda: find(mark))
    until(lambda: has_idle_cpu(pid))
    until(lambda: subprocess.run(["ionice", "-p", str(pid)], capture_output=True, text=True).stdout.strip() == "idle")

    device.owner("set", "--cpu", "100m")
    until(lambda: millis_used(pid), lambda used: 0 < used <= 140)

    def status():
        return json.loads(device.owner("status", "-o", "json"))

    device.owner("pause")
    until(lambda: "frozen: the owner has paused" in fabric.ctl("describe", "workload", "spin").stdout)
    before = until(status, lambda now: [each["state"] for each in now["replicas"]] == ["Frozen"])
    assert before["contributed"]["namespaces"]["default"]["cpuMs"] > 0
    assert "is frozen" in fabric.ctl("exec", "workload/spin", "--", "true", check=False).stderr
    device.restart()
    until(status, lambda now: now["reason"] == "Paused")
    assert is_frozen(pid)
    assert status()["contributed"]["cpuMs"] >= before["contributed"]["cpuMs"]

    device.owner("resume")
    until(lambda: not is_frozen(pid))
    assert (find(mark), [each["status"].get("restartCount", 0) for each in fabric.get("replicas")]) == (pid, [0])

    device.owner("pause")
    until(lambda: is_frozen(pid))
    fabric.ctl("delete", "workload", "spin", "--wait", "--timeout", "60s")
    assert not find(mark)
