"""`volume import`, and the directories of Compose projects, with real containers and a real Docker engine."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes import filesystems
from cloudless.archive import segments
from cloudless.ctl.commands.volume.target import Target
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.postgres_image import build_postgres_image
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("volume-import"), pytest.mark.timeout(600)]

IMAGE = "test.local/postgres:import"
MIB = 2**20


def node(root: Path) -> AgentPlan:
    settings = {"owner-disk": "16Gi", "owner-host-paths": f"{root}/listed:ro"}
    return AgentPlan("n1", 1, runtimes=("containerd",), settings=settings)


@pytest.fixture(scope="module")
def fabric() -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-import-"))
    root.chmod(0o711)
    with running_fabric(root, tag="climp", agents=[node(root)], subnet_prefix="10.177", in_process_ctl=True) as local:
        local.ctl("image", "import", str(build_postgres_image(root / "postgres.tar", IMAGE)))
        yield local
    shutil.rmtree(root)


@pytest.fixture(autouse=True)
def _cleared(fabric: LocalFabric) -> Iterator[None]:
    yield
    fabric.ctl("delete", "workloads,services", "--all", "--wait")
    fabric.ctl("delete", "volumes", "--all", "--yes")


def data_of(fabric: LocalFabric, name: str) -> Path:
    return fabric.directory / "agents/n1/persistent" / fabric.get("volume", name)[0]["status"]["uid"] / "mount/data"


def facts(root: Path) -> dict[str, Any]:
    def of(path: Path) -> Any:
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and (path.read_bytes(), status.st_nlink)
        attributes = {} if path.is_symlink() else {name: os.getxattr(path, name) for name in os.listxattr(path)}
        return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, hash(content), attributes

    return {str(path.relative_to(root)): of(path) for path in (root, *root.rglob("*"))}


def tree(root: Path, large_bytes: int) -> Path:
    (root / "base").mkdir(parents=True)
    (root / "base/large").write_bytes(os.urandom(large_bytes))
    (root / "base/rows").write_text("rows")
    os.link(root / "base/rows", root / "again")
    (root / "link").symlink_to("/etc/passwd")
    os.setxattr(root / "base/large", "user.checked", b"yes")
    for path in (root, *root.rglob("*")):
        os.lchown(path, 999, 998)
    root.chmod(0o700)
    return root


def until(fabric: LocalFabric, what: str, condition: Any) -> Any:
    return fabric.wait_for(condition, what=what, timeout_s=120, retry=(CloudlessError,))


def project(home: Path, service: dict[str, Any], **more: Any) -> str:
    defaults = {"image": IMAGE, "restart": "always", "stop_grace_period": "0s", "command": "sleep 100000"}
    home.mkdir(exist_ok=True)
    (home / "compose.yaml").write_text(json.dumps({"name": "shop", "services": {"db": defaults | service}, **more}))
    return str(home / "compose.yaml")


def test_an_import_holds_its_workload_and_resumes_after_both_sides_stopped(
    fabric: LocalFabric, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(segments, "BYTES", 8 * MIB)
    source, send, sent = tree(tmp_path / "source", 36 * MIB), Target.send, []
    service = {"volumes": ["rows:/data"], "command": "sh -c 'ls /data >/tmp/seen; exec sleep 100000'"}
    fabric.ctl("apply", "-f", project(tmp_path / "shop", service, volumes={"rows": {"external": True}}))

    def interrupted(self: Target, *arguments: Any, **fields: Any) -> Any:
        sent.append(segments.number_of(fields["import_step"].position))
        if sent == [1, 2, 3]:
            raise FailedPrecondition("the user's machine is switched off")
        if sent[-1] == 4:
            fabric.kill("agent-n1")
            fabric.start_agent(node(fabric.directory))
        return send(self, *arguments, **fields)

    monkeypatch.setattr(Target, "send", interrupted)
    command = ("volume", "import", "rows", str(source), "--size", "32Mi")
    assert "--cancel" in fabric.ctl(*command, check=False).stderr
    until(fabric, "the wait", lambda: fabric.get("replicas")[0]["status"].get("reason") == "VolumeImporting")
    assert not any(data_of(fabric, "rows").iterdir())

    said = fabric.ctl(*command)
    assert (sent, "had arrived before" in said.stdout, "grows to" in said.stderr) == ([1, 2, 3, 3, 4, 5], True, True)
    assert facts(data_of(fabric, "rows")) == facts(source)
    seen = until(fabric, "the start", lambda: fabric.ctl("exec", "workload/db", "--", "cat", "/tmp/seen").stdout)
    assert seen.split() == ["again", "base", "link"]
    assert "already has files" in fabric.ctl(*command, check=False).stderr
    assert "a replica uses the volume" in fabric.ctl(*command, "--replace", check=False).stderr


def test_archives_and_paths_of_a_node_replace_a_volume_only_when_whole(fabric: LocalFabric, tmp_path: Path) -> None:
    source, archive = tree(fabric.directory / "listed/source", MIB), tmp_path / "source.tar.gz"
    subprocess.run(["tar", "-czf", archive, "--xattrs", "--format=pax", "-C", source.parent, "source"], check=True)
    fabric.ctl("volume", "import", "files", str(archive), "--strip-components", "1", "--size", "32Mi")
    data = data_of(fabric, "files")
    assert facts(data) == (before := facts(source))

    archive.write_bytes(archive.read_bytes()[:-100])
    assert "truncated" in fabric.ctl("volume", "import", "files", str(archive), "--replace", check=False).stderr
    (source.parent / "way-out").symlink_to(tmp_path)
    for path in (tmp_path, source.parent / "way-out"):
        said = fabric.ctl("volume", "import", "files", f"node/n1:{path}", "--replace", check=False).stderr
        assert "owner set --host-paths" in said
    assert facts(data) == before

    (source / "again").unlink()
    fabric.ctl("volume", "import", "files", f"node/n1:{source}", "--replace")
    assert facts(data) == facts(source)
    assert sorted(each.name for each in data.parent.iterdir()) == ["data", "import.json", "lost+found"]
