"""Copies, port forwarding and usage reports for real containers, within their rights, limits and root."""

from __future__ import annotations

import json
import os
import re
import signal
import stat
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.copier import Plan
from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image, build_web_image
from cloudless.testing.ctl import here, items
from cloudless.testing.fabric import require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("inside-containers"), pytest.mark.timeout(240)]

WEB, BOX = "cloudless.local/web:inside", "cloudless.local/box:inside"
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  containers:
    - name: main
      image: {image}
      {command}
      ports: [{{name: http, containerPort: 8080}}]
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}
      {probe}
  termination: {{gracePeriod: 1s}}
  {extra}
---
"""
SLEEP = 'command: ["sleep", "100000"]'
PROBE = "readinessProbe: {tcp: {port: http}, period: 200ms}"
WORKLOADS = "".join(
    [
        MANIFEST.format(name="web", image=WEB, command="", probe=PROBE, extra=""),
        MANIFEST.format(name="box", image=BOX, command=SLEEP, probe="", extra=""),
        MANIFEST.format(
            name="user", image=BOX, command=SLEEP, probe="",
            extra="securityContext: {runAsUser: 10001, runAsGroup: 10001}",
        ),
        MANIFEST.format(
            name="fixed", image=BOX, command=SLEEP, probe="", extra="securityContext: {readOnlyRootFilesystem: true}"
        ),
    ]
)  # fmt: skip


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    require_containerd()
    agents = [AgentPlan("n1", 1, settings={"owner-share": "0.5"})]
    with running_fabric(tmp_path_factory.mktemp("fabric"), tag="tinside", agents=agents) as local:
        build_web_image(local.directory / "web.tar", WEB, www={"index.html": b"from a container\n"})
        build_image(local.directory / "box.tar", BOX)
        for name in ("web", "box"):
            local.ctl("image", "import", str(local.directory / f"{name}.tar"))
        (local.directory / "all.yaml").write_text(WORKLOADS.rstrip("-\n"))
        local.ctl("apply", "-f", str(local.directory / "all.yaml"), "--wait", "--timeout", "60s")
        yield local
        local.ctl("delete", "-f", str(local.directory / "all.yaml"), "--wait", check=False)


@pytest.fixture
def inside(fabric: LocalFabric) -> Callable[..., str]:
    def run(workload: str, script: str) -> str:
        return here(fabric, "exec", f"workload/{workload}", "--", "sh", "-c", script).stdout

    return run


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    top = tmp_path / "tree"
    (top / "below").mkdir(parents=True)
    (top / "below/data").write_bytes(os.urandom(200_000))
    (top / "program").write_text("#!/bin/sh\necho ran\n")
    (top / "program").chmod(0o755)
    (top / "link").symlink_to("/etc/passwd")
    return top


def test_copy_round_trips_without_tar_in_the_image(
    fabric: LocalFabric, inside: Callable[..., str], tree: Path, tmp_path: Path
) -> None:
    here(fabric, "cp", str(tree), "box:/srv")
    assert inside("box", "/srv/program; ls -ln /srv/program; readlink /srv/link").splitlines()[0] == "ran"
    assert inside("box", "ls -ln /srv/program").split()[:4] == ["-rwxr-xr-x", "1", "0", "0"]
    done = here(fabric, "cp", "box:/srv", str(tmp_path / "back"), check=False)
    assert "is outside the directory" in done.stderr  # the link to /etc/passwd
    assert (tmp_path / "back/below/data").read_bytes() == (tree / "below/data").read_bytes()
    assert stat.S_IMODE((tmp_path / "back/program").stat().st_mode) == 0o755
    here(fabric, "cp", "box:etc/passwd", str(tmp_path / "passwd"))
    assert (tmp_path / "passwd").read_text().startswith("root:x:0:0")
    # /etc/hosts is a mount and cannot be replaced, so its content is overwritten
    (tmp_path / "hosts").write_text("127.0.0.1 written\n")
    here(fabric, "cp", str(tmp_path / "hosts"), "box:/etc/hosts")
    assert inside("box", "cat /etc/hosts") == "127.0.0.1 written\n"


def test_copy_has_only_the_container_user_permissions(
    fabric: LocalFabric, inside: Callable[..., str], tree: Path, tmp_path: Path
) -> None:
    done = here(fabric, "cp", str(tree / "program"), "user:/etc/program", check=False)
    assert (done.returncode, "Permission denied" in done.stderr) == (1, True), done.stderr
    here(fabric, "cp", str(tree / "program"), "user:/tmp/program")
    assert inside("user", "ls -ln /tmp/program").split()[2:4] == ["10001", "10001"]
    inside("box", "echo secret >/tmp/secret; chmod 600 /tmp/secret")
    here(fabric, "cp", "box:/tmp/secret", str(tmp_path / "secret"))
    done = here(fabric, "cp", str(tree / "program"), "fixed:/srv", check=False)
    assert (done.returncode, "Read-only file system" in done.stderr) == (1, True), done.stderr
    here(fabric, "cp", str(tree / "program"), "fixed:/dev/shm/program")
    done = here(fabric, "cp", "user:/proc/1/status", str(tmp_path / "status"), check=False)
    assert (done.returncode, "does not report its size" in done.stderr) == (1, True), done.stderr


def test_paths_prepared_by_a_container_cannot_escape_its_root(
    fabric: LocalFabric, inside: Callable[..., str], tmp_path: Path
) -> None:
    marker = fabric.directory / "marker"
    marker.write_text("of the node")
    inside(
        "box",
        f"""mkdir -p /evil && cd /evil
        ln -s {marker} absolute; ln -s ../../../../../../..{marker} up; ln -s /proc/1/root{marker} proc
        ln -s /proc/self/root{fabric.directory} folder; ln -s /proc/1/cwd cwd; mkfifo pipe""",
    )
    for path in ("absolute", "up", "proc", "folder/marker"):
        done = here(fabric, "cp", f"box:/evil/{path}", str(tmp_path / "got"), check=False)
        assert done.returncode != 0, path
        assert not (tmp_path / "got").exists()
    (tmp_path / "new").write_text("new")
    for path in ("folder/marker", "proc/x", f"../../../..{marker}"):
        here(fabric, "cp", str(tmp_path / "new"), f"box:/evil/{path}", check=False)
    assert marker.read_text() == "of the node"
    done = here(fabric, "cp", "box:/evil", str(tmp_path / "evil"), check=False)
    assert (done.returncode, "pipe: not a file, directory or link" in done.stderr) == (1, True), done.stderr
    assert os.listdir(tmp_path / "evil") == []


class Uploading:
    """A `cp -` that has started and waits for more input."""

    def __init__(self, fabric: LocalFabric, to: str) -> None:
        import tarfile

        self.process = subprocess.Popen(
            [str(Path(sys.executable).parent / "cloudlessctl"), "cp", "-", to],
            env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)},
            stdin=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        assert self.process.stdin is not None
        info = tarfile.TarInfo("half")
        info.size = 2**20
        self.process.stdin.write(info.tobuf() + bytes(600_000))
        self.process.stdin.flush()

    def copier(self, agent: int) -> int:
        for entry in Path("/proc").iterdir():
            try:
                words = (entry / "cmdline").read_bytes()
                parent = int((entry / "stat").read_text().rpartition(")")[2].split()[1])
            except (OSError, ValueError):
                continue
            if b"cloudless.agent.copier" in words and parent == agent:
                return int(entry.name)
        return 0


def status(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return {key: value.strip() for key, _, value in (line.partition(":") for line in lines)}


def test_the_copier_is_in_the_containers_cgroups_and_has_only_its_rights(
    fabric: LocalFabric, inside: Callable[..., str]
) -> None:
    uploading = Uploading(fabric, "user:/tmp")
    try:
        fabric.wait_for(lambda: "half" in inside("user", "ls -a /tmp"), what="the copy", timeout_s=60)
        pid = uploading.copier(fabric.pid("agent-n1"))
        assert pid
        own = status(pid)
        assert own["Uid"].split() == ["10001"] * 4
        assert own["Groups"].split() == ["50", "10001"], "the groups that the image gives its user"
        assert int(own["CapEff"], 16) == 0
        assert own["NoNewPrivs"] == "1"
        replica = next(r["id"] for r in items(fabric, "replicas") if r["workload"] == "user")
        groups = Path(f"/proc/{pid}/cgroup").read_text()
        assert re.search(rf":[^:\n]*memory[^:\n]*:.*{replica}|^0::.*{replica}", groups, re.MULTILINE), groups
    finally:
        uploading.process.kill()
        uploading.process.wait()
    fabric.wait_for(lambda: "half" not in inside("user", "ls -a /tmp"), what="its end", timeout_s=60)


def test_container_exit_aborts_the_copy(fabric: LocalFabric, inside: Callable[..., str]) -> None:
    uploading = Uploading(fabric, "fixed:/dev/shm")
    fabric.wait_for(lambda: "half" in inside("fixed", "ls -a /dev/shm"), what="the copy", timeout_s=60)
    threading.Thread(target=fabric.ctl, args=("delete", "workload", "fixed", "--wait")).start()
    assert uploading.process.wait(60) == 1
    assert uploading.process.stderr is not None
    assert b"is not running" in uploading.process.stderr.read()
    fabric.wait_for(
        lambda: not [r for r in items(fabric, "replicas") if r["workload"] == "fixed"], what="its removal", timeout_s=60
    )


def test_a_page_through_a_forwarded_port(fabric: LocalFabric) -> None:
    forwarding = subprocess.Popen(
        [str(Path(sys.executable).parent / "cloudlessctl"), "port-forward", "web", ":http", ":9"],
        env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert forwarding.stdout is not None
    assert forwarding.stderr is not None
    try:
        ports = [re.search(r":(\d+) ->", forwarding.stdout.readline()) for _ in range(2)]
        assert all(ports)
        addresses = [f"http://127.0.0.1:{found.group(1)}/" for found in ports if found]
        for _ in range(3):
            with urllib.request.urlopen(addresses[0], timeout=60) as page:
                assert page.read() == b"from a container\n"
        with pytest.raises((urllib.error.URLError, ConnectionError)):
            urllib.request.urlopen(addresses[1], timeout=60)
        assert "nothing listens on port 9" in forwarding.stderr.readline()
    finally:
        forwarding.kill()
        forwarding.wait()


def test_ctrl_c_interrupts_the_program_inside(fabric: LocalFabric) -> None:
    script = "trap 'echo interrupted; exit 7' INT; echo ready; while :; do sleep 0.1; done"
    running = subprocess.Popen(
        [str(Path(sys.executable).parent / "cloudlessctl"), "exec", "box", "--", "sh", "-c", script],
        env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)},
        stdout=subprocess.PIPE,
        text=True,
    )
    assert running.stdout is not None
    assert running.stdout.readline() == "ready\n"
    running.send_signal(signal.SIGINT)
    assert running.wait(60) == 7
    assert running.stdout.read() == "interrupted\n"


def test_container_usage_is_reported(fabric: LocalFabric, inside: Callable[..., str]) -> None:
    burn = "rm -f /tmp/enough; while [ ! -e /tmp/enough ]; do :; done"
    burning = threading.Thread(target=fabric.ctl, args=("exec", "box", "--", "sh", "-c", burn))
    burning.start()

    def rows() -> dict[str, Any]:
        answer = json.loads(here(fabric, "top", "replicas", "-o", "json").stdout)["items"]
        return {row["workload"]: row for row in answer}

    try:
        used = fabric.wait_for(
            lambda: found if (found := rows())["box"]["cpuMillis"] > 200 else None, what="its CPU time", timeout_s=180
        )
    finally:
        fabric.ctl("exec", "box", "--", "touch", "/tmp/enough")
    assert used["web"]["cpuMillis"] < 200
    assert 0 < used["box"]["memoryBytes"] < 64 * 2**20
    assert used["box"]["pids"] >= 2
    burning.join()


def test_user_namespace_ids_apply_inside_the_container(tmp_path: Path) -> None:
    """The copier enters a process whose uid 0 maps to the host's uid 100000, as in a user-namespaced container."""
    own, others = tmp_path / "own", tmp_path / "others"
    for folder, owner in ((own, 100_000), (others, 0)):
        folder.mkdir(mode=0o755)
        os.chown(folder, owner, owner)
    for parent in (tmp_path, *tmp_path.parents):
        if parent.stat().st_mode & 0o005 != 0o005:
            parent.chmod(parent.stat().st_mode | 0o005)
        if parent.name.startswith("pytest-of"):
            break
    sleeper = subprocess.Popen(["unshare", "--user", "--mount", "sleep", "1000"])
    try:
        while Path(f"/proc/{sleeper.pid}/comm").read_text() != "sleep\n":
            assert sleeper.poll() is None
        for kind in ("uid", "gid"):
            Path(f"/proc/{sleeper.pid}/{kind}_map").write_text("0 100000 1000")
        for folder, code in ((own, ""), (others, "Permission denied")):
            plan = Plan(
                root=f"/proc/{sleeper.pid}/root", mounted_at="/", working_dir="/", path=str(folder), upload=True,
                contents=True, pid=sleeper.pid, uid=0, gid=0, capabilities=(0, 1, 3),
            )  # fmt: skip
            archive = header(Entry("file", Kind.FILE, size=3)) + b"abc" + padding(3) + END
            done = subprocess.run(
                [sys.executable, "-I", "-m", "cloudless.agent.copier", json.dumps(asdict(plan))],
                input=b"g" + archive,
                capture_output=True,
                check=False,
            )
            report = json.loads(done.stderr.splitlines()[-1])
            assert "".join(report["left_out"]).endswith(code), done.stderr
            assert report["files"] == (0 if code else 1), done.stderr
        assert (own / "file").stat().st_uid == 100_000
        assert os.listdir(others) == []
    finally:
        sleeper.kill()
        sleeper.wait()
