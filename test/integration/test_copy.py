"""`cp` into and out of a process replica on a real node: file modes, refusals, path escapes and bounded memory use."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
import tarfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.runtime.process.state import ReplicaDirectory
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.ctl import here, items

pytestmark = [pytest.mark.xdist_group("inside"), pytest.mark.timeout(300)]

MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: box}
spec:
  placement: {nodeSelector: {node: n1}}
  containers: [{name: main, process: ["/bin/sh", "-c", "sleep 100000"]}]
"""
SIZE = 96 * 2**20


@pytest.fixture(scope="module")
def fabric(inside_fabric: LocalFabric) -> Iterator[LocalFabric]:
    fabric = inside_fabric
    (fabric.directory / "box.yaml").write_text(MANIFEST)
    here(fabric, "apply", "-f", str(fabric.directory / "box.yaml"), "--wait", "--timeout", "60s")
    yield fabric
    here(fabric, "delete", "workload", "box", "--wait")


@pytest.fixture
def work(fabric: LocalFabric) -> Path:
    """The replica's directory on the node, which the program sees as /tmp."""
    replica = next(each["id"] for each in items(fabric, "replicas") if each["workload"] == "box")
    return next((fabric.directory / "agents/n1").glob(f"**/{replica}/work"))


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    top = tmp_path / "tree"
    (top / "below/empty").mkdir(parents=True)
    (top / "program").write_bytes(b"#!/bin/sh\n")
    (top / "program").chmod(0o750)
    (top / "below/data").write_bytes(os.urandom(300_000))
    (top / "below/link").symlink_to("data")
    return top


def listing(top: Path) -> dict[str, Any]:
    return {
        str(at.relative_to(top)): (
            os.readlink(at) if at.is_symlink() else "folder" if at.is_dir() else at.read_bytes(),
            0 if at.is_symlink() else stat.S_IMODE(at.lstat().st_mode),
        )
        for at in top.rglob("*")
    }


def test_directory_tree_round_trips(fabric: LocalFabric, work: Path, tree: Path, tmp_path: Path) -> None:
    here(fabric, "cp", str(tree), "workload/box:/tmp/there")
    assert listing(work / "there") == listing(tree)
    own = ReplicaDirectory(work.parent.parent, work.parent.name).user if os.geteuid() == 0 else os.geteuid()
    assert (work / "there/program").stat().st_uid == own, "as the program's own user"
    here(fabric, "cp", str(tree), "box:/tmp/there")  # the target is now a directory, so the copy goes into it
    assert listing(work / "there/tree") == listing(tree)
    here(fabric, "cp", "box:/tmp/there/tree", str(tmp_path / "back"))
    assert listing(tmp_path / "back") == listing(tree)
    (tmp_path / "into").mkdir()
    here(fabric, "cp", "box:there/tree/.", str(tmp_path / "into"))  # relative to the working directory
    assert listing(tmp_path / "into") == listing(tree)
    here(fabric, "cp", "box:there/program", str(tmp_path))
    assert (tmp_path / "program").read_bytes() == b"#!/bin/sh\n"
    here(fabric, "cp", "box:/tmp", str(tmp_path / "into"), check=False)  # the whole directory, under its own name
    assert listing(tmp_path / "into/tmp/there/tree") == listing(tree)


def test_tar_stream_round_trips(fabric: LocalFabric, work: Path, tree: Path, tmp_path: Path) -> None:
    program = Path(sys.executable).parent / "cloudlessctl"
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    archive = tmp_path / "tree.tar"
    with tarfile.open(archive, "w") as file:
        file.add(tree, "streamed")
    with archive.open("rb") as source:
        subprocess.run([program, "cp", "-", "box:/tmp"], env=environment, stdin=source, check=True)
    assert listing(work / "streamed") == listing(tree)
    done = subprocess.run([program, "cp", "box:/tmp/streamed", "-"], env=environment, capture_output=True, check=True)
    archive.write_bytes(done.stdout)
    with tarfile.open(archive) as file:
        file.extractall(tmp_path / "out")  # safe, because this test wrote the archive
    assert listing(tmp_path / "out/streamed") == listing(tree)


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (("box:/etc/passwd", "X"), 1, "outside the replica's directory"),
        (("box:/tmp/../etc/passwd", "X"), 3, "does not exist"),
        (("box:/tmp/nosuch", "X"), 3, "/tmp/nosuch does not exist"),
        (("/etc/passwd", "box:/tmp/no/such/folder"), 3, "does not exist"),
        (("/etc/passwd", "box:/tmp/nosuch/"), 3, "directory /tmp/nosuch/ does not exist"),
        (("/nosuch/x", "box:/tmp"), 3, "/nosuch/x does not exist"),
        (("/etc", "/tmp"), 2, "one of SRC and DST"),
        (("box:/tmp", "box:/tmp"), 2, "one of SRC and DST"),
        (("nosuch:/tmp", "X"), 3, "nosuch"),
        (("-c", "side", "box:/tmp", "X"), 3, "no container 'side'"),
    ],
)
def test_invalid_copies_are_reported(
    fabric: LocalFabric, tmp_path: Path, arguments: tuple[str, ...], code: int, said: str
) -> None:
    given = [str(tmp_path / "x") if argument == "X" else argument for argument in arguments]
    done = here(fabric, "cp", *given, check=False)
    assert (done.returncode, said in done.stderr) == (code, True), done.stderr
    assert os.listdir(tmp_path) == []


def test_symlinks_cannot_escape(fabric: LocalFabric, work: Path, tmp_path: Path) -> None:
    """Links that the replica's program creates give no access to the files of the node or of this machine."""
    hostile = work / "hostile"
    hostile.mkdir()
    hostile.chmod(0o777)
    secret = tmp_path / "secret"
    secret.write_text("secret")
    for name, target in (("absolute", str(secret)), ("up", "../../../../../../../etc"), ("proc", "/proc/1/root/etc")):
        (hostile / name).symlink_to(target)
    for path in ("absolute", "up/passwd", "proc/passwd"):
        done = here(fabric, "cp", f"box:/tmp/hostile/{path}", str(tmp_path / "got"), check=False)
        assert (done.returncode, "does not exist" in done.stderr) == (3, True), done.stderr
        assert not (tmp_path / "got").exists()
    (tmp_path / "file").write_text("new")
    for path in ("absolute/x", "up/x", "proc/x"):
        done = here(fabric, "cp", str(tmp_path / "file"), f"box:/tmp/hostile/{path}", check=False)
        assert done.returncode == 3, done.stderr
    assert not Path("/etc/x").exists()
    here(fabric, "cp", str(tmp_path / "file"), "box:/tmp/hostile/absolute")  # the link is replaced, not followed
    assert secret.read_text() == "secret"
    done = here(fabric, "cp", "box:/tmp/hostile", str(tmp_path / "tree"), check=False)
    assert done.returncode == 1
    assert "is outside the directory" in done.stderr
    assert "2 entries were not" in done.stderr
    assert sorted(os.listdir(tmp_path / "tree")) == ["absolute"]


def test_copy_without_write_permission_is_refused(fabric: LocalFabric, work: Path, tmp_path: Path) -> None:
    own = work / "of-root"
    own.mkdir(mode=0o755)
    (own / "file").write_text("old")
    (own / "file").chmod(0o600)
    (tmp_path / "file").write_text("new")
    for path in ("of-root", "of-root/other"):
        done = here(fabric, "cp", str(tmp_path / "file"), f"box:/tmp/{path}", check=False)
        assert (done.returncode, "Permission denied" in done.stderr) == (1, True), done.stderr
    done = here(fabric, "cp", "box:/tmp/of-root/file", str(tmp_path / "got"), check=False)
    assert (done.returncode, "Permission denied" in done.stderr) == (1, True), done.stderr
    assert (own / "file").read_text() == "old"
    assert os.listdir(own) == ["file"]


class Memory(threading.Thread):
    """Tracks the peak growth of the processes' memory."""

    def __init__(self, pids: dict[str, int]) -> None:
        super().__init__(daemon=True)
        self._pids = pids
        self._stop_now = threading.Event()
        self.first = {name: self._held(pid) for name, pid in pids.items()}
        self.most = dict(self.first)
        self.start()

    @staticmethod
    def _held(pid: int) -> int:
        try:
            return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
        except (OSError, IndexError):
            return 0

    def run(self) -> None:
        while not self._stop_now.wait(0.02):
            for name, pid in self._pids.items():
                self.most[name] = max(self.most[name], self._held(pid))

    def growth(self) -> dict[str, int]:
        self._stop_now.set()
        self.join()
        return {name: self.most[name] - self.first[name] for name in self._pids}


def test_memory_stays_flat(fabric: LocalFabric, work: Path, tmp_path: Path) -> None:
    large = tmp_path / "large"
    with large.open("wb") as file:
        for _ in range(SIZE // 2**20):
            file.write(os.urandom(2**20))
    pids = {"coordinator": fabric.pid("coordinator"), "agent": fabric.pid("agent-n1")}
    memory = Memory(pids)
    here(fabric, "cp", str(large), "box:/tmp/large")
    here(fabric, "cp", "box:/tmp/large", str(tmp_path / "back"))
    assert (tmp_path / "back").read_bytes() == large.read_bytes()
    growth = memory.growth()
    assert max(growth.values()) < 32 * 2**20, growth
    (work / "large").unlink()


def test_interrupted_copy_leaves_no_partial_file(fabric: LocalFabric, work: Path, tmp_path: Path) -> None:
    program = Path(sys.executable).parent / "cloudlessctl"
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    (work / "cut").unlink(missing_ok=True)
    copy = subprocess.Popen([program, "cp", "-", "box:/tmp"], env=environment, stdin=subprocess.PIPE)
    assert copy.stdin is not None
    info = tarfile.TarInfo("cut")
    info.size = 10 * 2**20
    copy.stdin.write(info.tobuf() + bytes(4 * 2**20))
    copy.stdin.flush()
    fabric.wait_for(lambda: any(work.glob(".cut*")), what="the file that is under way", timeout_s=60)
    copy.kill()
    copy.wait()
    fabric.wait_for(lambda: not any(work.glob(".cut*")), what="its end", timeout_s=60)
    assert not (work / "cut").exists()
    found = [each for each in items(fabric, "replicas") if each["workload"] == "box"]
    assert found[0]["status"]["phase"] == "Ready"
