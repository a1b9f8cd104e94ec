"""`volume import`, and the directories of Compose projects, with real containers and a real Docker engine."""

from __future__ import annotations

import json
import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.archive import segments
from cloudless.ctl.commands.volume import upload_snapshots
from cloudless.ctl.commands.volume.target import Target
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.testing import waiting
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.containerd import enterable_directory
from cloudless.testing.fixtures.docker import ROOT, Docker, program, running_docker
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("volume-import"), pytest.mark.timeout(600)]

IMAGE = "test.local/postgres:import"
MIB = 2**20
# Where only root can enter the checkout, root without any capability stands in. It cannot read others' files either.
_NEEDED = (Path(__file__).resolve(), Path(sys.executable), Path(sys.executable).resolve())
USER = 4321 if all(each.stat().st_mode & stat.S_IXOTH for path in _NEEDED for each in path.parents) else 0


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
    with running_fabric(root, tag="climp", agents=[node(root)], in_process_ctl=True) as local:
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


until = partial(waiting.until, timeout_s=120, retry=(CloudlessError,))


def project(home: Path, service: dict[str, Any], **more: Any) -> str:
    defaults = {"image": IMAGE, "restart": "always", "stop_grace_period": "0s", "command": "sleep 100000"}
    home.mkdir(exist_ok=True)
    (home / "compose.yaml").write_text(json.dumps({"name": "shop", "services": {"db": defaults | service}, **more}))
    return str(home / "compose.yaml")


@pytest.mark.soak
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
    until(
        lambda: fabric.get("replicas")[0]["status"].get("reason"),
        lambda seen: seen == "VolumeImporting",
        what="the wait",
    )
    assert not any(data_of(fabric, "rows").iterdir())

    said = fabric.ctl(*command)
    assert (sent, "had arrived before" in said.stdout, "grows to" in said.stderr) == ([1, 2, 3, 3, 4, 5], True, True)
    assert facts(data_of(fabric, "rows")) == facts(source)
    seen = until(lambda: fabric.ctl("exec", "workload/db", "--", "cat", "/tmp/seen").stdout, what="the start")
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
    token = fabric.directory / "token"
    token.write_text(fabric.ctl("auth", "token", "create", "--role", "operator@default").stdout)
    denied = fabric.ctl(f"--token-file={token}", "volume", "import", "new", f"node/n1:{source}", check=False)
    assert "needs the role admin" in denied.stderr
    assert (facts(data), len(fabric.get("volumes"))) == (before, 1)

    (source / "again").unlink()
    fabric.ctl("volume", "import", "files", f"node/n1:{source}", "--replace")
    assert facts(data) == facts(source)
    assert sorted(each.name for each in data.parent.iterdir()) == ["data", "import.json", "lost+found"]


@pytest.fixture
def home() -> Iterator[Path]:
    """A directory of an ordinary user."""
    with tempfile.TemporaryDirectory(prefix="cloudless-home-") as made:
        os.chown(made, USER, USER)
        yield Path(made)


def as_user(fabric: LocalFabric, home: Path, docker: Docker, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs the CLI in `home` without privileges. The user may use the test's Docker engine."""
    shutil.copyfile(fabric.context_file, home / "config")
    os.chown(home / "config", USER, USER)
    (home / "config").chmod(0o600)
    path = f"{Path(program('docker')).parent}:{os.environ['PATH']}"
    environment = docker.environment | {"HOME": str(home), "PATH": path, "CLOUDLESS_CONFIG": str(home / "config")}
    drop = (
        "setpriv",
        f"--reuid={USER}",
        f"--regid={USER}",
        "--clear-groups",
        "--securebits=+noroot",
        "--inh-caps=-all",
    )
    command = [*drop, str(fabric.programs / "cloudlessctl"), *arguments]
    return subprocess.run(command, cwd=home, env=environment, input="", capture_output=True, text=True)


@pytest.mark.soak
def test_a_database_that_docker_wrote_is_imported_by_a_user_who_cannot_read_it(fabric: LocalFabric, home: Path) -> None:
    with enterable_directory() as engine, running_docker(engine) as docker:
        os.chown(engine / "docker.sock", 999, 999)
        docker("load", "--input", str(fabric.directory / "postgres.tar"))
        mounts: tuple[str, ...] = (f"--volume={home}/postgres:{DATA}", "--volume=shop_files:/files", "--volume=/cache")
        mounts += ("--label=com.docker.compose.project=shop",)
        docker("run", "--detach", "--name=db", "--network=none", "--env=POSTGRES_PASSWORD=x", *mounts, IMAGE)
        insert = "create table orders as select generate_series(1, 1000) as id"
        script = f"until pg_isready; do sleep 0.1; done; psql -U postgres -c '{insert}'; echo photo >/files/a"
        docker("exec", "db", "sh", "-ec", script)
        volumes = [f"./postgres:{DATA}", "files:/files"]
        project(home, {"user": "999:999", "command": "postgres", "volumes": volumes}, volumes={"files": {}})
        assert ((home / "postgres").stat().st_uid, (home / "postgres").stat().st_mode) == (999, 0o40700)

        def said(*arguments: str) -> str:
            done = as_user(fabric, home, docker, *arguments)
            return f"{'failed' if done.returncode else 'passed'}: {done.stderr}"

        up = ("compose", "up", "--wait")
        assert said(*up, "--dry-run").startswith("passed")
        assert "you may not ask Docker whether it has data for volume files" in said(*up)
        os.chown(engine / "docker.sock", USER, USER)
        assert re.search(
            r"(?s)^failed.*/cache in an anonymous.*postgres, docker:shop_files.*--no-import-data", said(*up)
        )
        assert re.search(r"(?s)^failed.*docker stop db", said(*up, "--import-data"))
        docker("stop", "db")
        assert re.search(r"(?s)^failed.*--read-with docker, or --read-with sudo", said(*up, "--import-data"))
        assert fabric.get("volumes") == []
        outcome = said(*up, "--import-data", "--read-with", "docker")
        assert outcome.startswith("passed"), outcome
        assert (docker("ps", "-aq").count("\n"), docker("images", "-q").count("\n")) == (1, 1)

        query = "psql -U postgres -Atc 'select count(*) from orders'; cat /files/a; test -s /files/a"
        rows = until(lambda: shell(fabric, f"set -e; {query}", "shop-db"), what="rows")
        assert rows.split() == ["1000", "photo"]
        replicas = [each["id"] for each in fabric.get("replicas")]
        assert said(*up).startswith("passed")
        shutil.rmtree(home / "postgres")
        assert said(*up).startswith("passed")
        assert [each["id"] for each in fabric.get("replicas")] == replicas
    fabric.ctl("delete", "app", "shop")


def shell(fabric: LocalFabric, script: str, workload: str = "db") -> str:
    return fabric.ctl("exec", f"workload/{workload}", "--", "sh", "-c", script).stdout


@pytest.mark.soak
def test_a_new_volume_suits_the_user_of_its_service(fabric: LocalFabric, tmp_path: Path) -> None:
    service = {"user": "999:999", "command": "postgres", "environment": ["POSTGRES_PASSWORD=x"]}
    fabric.ctl("apply", "-f", project(tmp_path, service | {"volumes": [f"./data:{DATA}"]}))
    assert until(lambda: shell(fabric, "psql -U postgres -Atc 'select 1'"), what="initdb") == "1\n"


@pytest.mark.soak
def test_settings_follow_their_source_at_any_size_and_keep_their_owners(fabric: LocalFabric, tmp_path: Path) -> None:
    for name in ("small/gone", "small/edited", "site/gone", "site/deep/gone", "site/edited", "rows/app.db"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("1")
    (tmp_path / "site/large").write_bytes(bytes(3 * MIB))
    (tmp_path / "empty").mkdir()
    for name in ("rows", "rows/app.db", "empty"):
        os.chown(tmp_path / name, 1234, 1234)
        (tmp_path / name).chmod(0o700)
    mounts = ["./small:/small", "./site:/site:ro", "./rows:/rows", "./empty:/empty"]
    file = project(tmp_path, {"volumes": mounts, "x-cloudless": {"settings": ["/small"]}})

    def applied() -> list[str]:
        fabric.ctl("apply", "-f", file, "--wait")
        return [each["id"] for each in fabric.get("replicas") if not each.get("stopping")]

    first = applied()
    assert shell(fabric, "stat -c %u:%a /rows /rows/app.db /empty").split() == ["1234:700"] * 3
    assert applied() == first
    shutil.rmtree(tmp_path / "site/deep")
    (tmp_path / "site/gone").unlink()
    (tmp_path / "site/edited").write_text("2")
    (tmp_path / "site/large").write_bytes(bytes(4 * MIB))
    assert applied() != first
    assert shell(fabric, "cd /site; ls; cat edited; wc -c <large").split() == ["edited", "large", f"2{4 * MIB}"]

    shell(fabric, "echo own >/small/edited; touch /small/own")
    for name in ("small/gone", "small/edited", "site/large"):
        (tmp_path / name).unlink()
    (tmp_path / "small/large").write_bytes(bytes(MIB))
    applied()
    assert shell(fabric, "ls /site; ls /small").split() == ["edited", "edited", "large", "own"]


def test_a_second_checkout_deletes_only_settings_and_that_can_be_undone(
    fabric: LocalFabric, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def apply(checkout: str, files: dict[str, bytes], settings: list[str], *flags: str) -> str:
        for directory in ("uploads", "site"):
            (tmp_path / checkout / directory).mkdir(parents=True, exist_ok=True)
            for name, data in files.items():
                (tmp_path / checkout / directory / name).write_bytes(data)
        service = {"volumes": ["./uploads:/uploads", "./site:/site"], "x-cloudless": {"settings": settings}}
        return fabric.ctl("apply", "-f", project(tmp_path / checkout, service, name="wiki"), *flags).stderr

    def files(volume: str) -> dict[str, bytes]:
        return {each.name: each.read_bytes() for each in data_of(fabric, volume).iterdir()}

    old, new = {"scan.pdf": bytes(MIB), "index": b"old"}, {"index": b"new", "large": bytes(MIB)}
    apply("old", old, ["/uploads", "/site"])  # as release 0.2 recorded its guess
    assert re.findall("would delete .*: (.*)", apply("new", new, ["/site"], "--dry-run=server")) == ["scan.pdf"]
    said = apply("new", new, ["/site"])
    (site, _), (uploads, _) = undo = sorted(re.findall(r"volume restore (\S+) (\S+);", said))
    assert (files(site), files(uploads)) == (new, old | new)
    assert re.findall(r"deleting from volume/(\S+) .*: (.*)", said) == [(site, "scan.pdf")]
    assert f"replacing in volume/{uploads}: index" in said

    def no_room(*_: Any, **__: Any) -> str:
        raise FailedPrecondition("no room")

    monkeypatch.setattr(upload_snapshots, "take", no_room)
    with pytest.raises(FailedPrecondition, match="would delete index, large"):
        apply("third", {"other": bytes(MIB)}, ["/site"])
    with pytest.raises(FailedPrecondition, match="would replace index"):
        apply("third", {"index": b"stale"}, ["/site"])
    assert files(site)["index"] == files(uploads)["index"] == b"new"
    for volume, snapshot in undo:
        fabric.ctl("volume", "restore", volume, snapshot, "--yes")
        assert files(volume) == old


def test_edits_reach_every_mounted_directory_and_are_merged_by_line(fabric: LocalFabric, tmp_path: Path) -> None:
    """`data` is small, `site` has many files, and `cms` is imported, because it has a database."""
    names = ("data", "site", "cms")
    (tmp_path / "site/node_modules").mkdir(parents=True)
    for number in range(2100):
        (tmp_path / f"site/node_modules/{number}.js").write_text(str(number))

    def write(files: dict[str, bytes], into: tuple[str, ...] = names) -> None:
        for path, content in ((tmp_path / name / file, data) for name in into for file, data in files.items()):
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(content)

    write({"app.ini": b"title=first\r\n", "index.html": b"first"})
    write({"rows.db": bytes(MIB), "index.bin": b"\0index"}, ("cms",))
    up = (
        "compose",
        "-f",
        project(tmp_path, {"volumes": [f"./{name}:/{name}" for name in names]}),
        "up",
        "-d",
        "--wait",
    )
    assert "cms; nothing was applied" in fabric.ctl(*up, check=False).stderr
    fabric.ctl("apply", *up[1:3], "--wait")
    fabric.ctl(*up)
    shell(fabric, "for each in data site cms; do echo key=own >>/$each/app.ini; done; echo more >>/cms/rows.db")

    write({"app.ini": b"title=second\r\n", "index.html": b"second"})
    assert "warning" not in fabric.ctl(*up).stderr
    seen = shell(fabric, "for each in data site cms; do cat /$each/app.ini /$each/index.html; echo; done")
    assert seen.split() == ["title=second", "key=own", "second"] * 3

    write({"rows.db": b"\0local", "index.bin": b"\0local"}, ("cms",))
    assert "could damage a database" in fabric.ctl(*up, check=False).stderr
    assert shell(fabric, "cat /cms/index.bin") == "\0index"
    fabric.ctl("delete", "app", "shop")


@pytest.mark.soak
def test_an_exported_app_runs_in_docker_with_its_files_and_data(fabric: LocalFabric, tmp_path: Path) -> None:
    home, out = tmp_path / "blog", tmp_path / "my export"
    mounts = ["files:/files", "./uploads:/uploads", "./conf:/conf:ro", "./motd:/motd:ro", "../shared:/shared:ro"]
    db = {"image": IMAGE, "user": "999:999", "command": "postgres", "stop_grace_period": "0s", "volumes": mounts}
    db |= {"environment": ["POSTGRES_PASSWORD=${PASSWORD}"], "secrets": ["key"], "profiles": ["live"]}
    content = {"services": {"db": db}, "volumes": {"files": None}, "secrets": {"key": {"file": "key.txt"}}}
    files = {name: f"{name}\n" for name in ("uploads/old", "conf/a", "motd", "../shared/b", "key.txt")}
    for name, text in (files | {"prod.yaml": json.dumps(content), "prod.env": "PASSWORD='a$b c'"}).items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    flags = ("-f", f"{home}/prod.yaml", "--env-file", f"{home}/prod.env", "--profile", "live")
    fabric.ctl("compose", *flags, "up", "-d")
    insert = "create table orders as select generate_series(1, 1000) as id"
    until(lambda: shell(fabric, f"psql -U postgres -c '{insert}'", "blog-db"), what="the table")
    shell(fabric, "set -e; echo new >/uploads/new; echo photo >/files/c; chmod 600 /files/c", "blog-db")
    look = (
        "set -e; psql -U postgres -Atc 'select count(*) from orders'; echo $POSTGRES_PASSWORD; "
        "cat /uploads/* /conf/a /motd /shared/b /files/c /run/secrets/key; "
        f"stat -c %n:%u:%g:%a {DATA} /files/c /uploads"
    )
    here, before = shell(fabric, look, "blog-db"), fabric.ctl("get", "volumesnapshots,volumes", "-o", "name").stdout
    assert here.startswith("1000\na$b c\n")
    assert "warning" not in fabric.ctl("app", "export", "blog", str(out), "--data").stderr
    until(lambda: fabric.ctl("get", "volumesnapshots,volumes", "-o", "name").stdout == before, what="the clean-up")
    fabric.ctl("compose", *flags, "stop")
    assert "snapshot" not in fabric.ctl("app", "export", "blog", str(tmp_path / "stopped"), "--data").stderr
    fabric.ctl("delete", "app", "blog")
    shutil.rmtree(home)

    with enterable_directory() as engine, running_docker(engine) as docker:
        docker("load", "--input", str(fabric.directory / "postgres.tar"))
        environment = docker.environment | {"PATH": f"{Path(program('docker')).parent}:{os.environ['PATH']}"}
        compose = str(ROOT / "build/compose/docker-compose")

        def run(*command: str) -> str:
            done = subprocess.run(command, cwd=out, env=environment, input="", capture_output=True, text=True)
            return f"failed: {done.stderr}" if done.returncode else done.stdout

        assert "external volume" in run(compose, "up", "-d"), "nothing starts without its data"
        assert (said := run("sh", "restore.sh")).count(" loaded") == 3, said
        assert run(compose, "up", "-d") == ""
        until(lambda: run("docker", "exec", "blog-db-1", "sh", "-c", look), here.__eq__, what="the same files")
        assert run("sh", "restore.sh").count("already has its data") == 3
