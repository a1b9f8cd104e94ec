"""`compose top`, `stats`, `pause`, `logs --until`, `run` and `down --rmi`, with real containers."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.images.layered_image import write_image
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]

IMAGE = "cloudless.local/ticker:test"
TICK = "trap exit TERM; while :; do date -Iseconds; echo >>/data/ticks; sleep 0.2; done"


@dataclass
class Project:
    fabric: LocalFabric
    directory: Path

    def __call__(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.fabric.ctl("compose", "-f", str(self.directory / "compose.yaml"), *words, check=check)

    def run(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self("run", "--rm", "-T", "--interactive=false", *words, check=check)

    def ticks(self) -> int:
        return len(self("logs", "ticker").stdout.splitlines())


@pytest.fixture(scope="module")
def compose(container_fabric: LocalFabric, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    """When the project goes down, its image is checked to go too."""
    project = Project(container_fabric, tmp_path_factory.mktemp("tools"))
    container_fabric.ctl("image", "import", str(write_image(project.directory / "image.tar", IMAGE, config={})))
    (project.directory / "app.ini").write_text("first\n")
    ticker = {"image": IMAGE, "command": ["sh", "-c", TICK], "volumes": ["data:/data", "./app.ini:/etc/app.ini"]}
    (project.directory / "password").write_text("first password")
    services = {"ticker": ticker | {"restart": "always", "secrets": ["password"]}}
    secrets = {"password": {"file": "./password"}}
    document = {"name": "tools", "services": services, "volumes": {"data": {}}, "secrets": secrets}
    (project.directory / "compose.yaml").write_text(json.dumps(document))
    project("up", "-d")
    yield project
    project("down", "--volumes", "--rmi", "all")
    assert IMAGE not in container_fabric.ctl("image", "list").stdout


def test_top_and_stats_show_the_running_container(compose: Project) -> None:
    name, heading, first, *_ = compose("top").stdout.splitlines()
    assert heading.split() == ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"]
    assert first.endswith(f"sh -c {TICK}")
    usage = json.loads(compose("stats", "--no-stream", "--format", "json").stdout)
    assert (usage["Name"], usage["Service"], int(usage["PIDs"]) > 0) == (name, "ticker", True)


def test_a_paused_service_makes_no_progress_until_it_is_unpaused(compose: Project) -> None:
    compose("pause")
    try:
        before = compose.ticks()
        assert "paused" in compose("ps").stdout.lower()
        assert json.loads(compose("stats", "--no-stream", "--format", "json").stdout)["CPUPerc"] == "0.00%"
        assert compose.ticks() == before
    finally:
        compose("unpause")
    until(compose.ticks, lambda count: count > before, what="another line")


def test_logs_end_at_the_given_time(compose: Project) -> None:
    end = datetime.now(UTC).isoformat()
    count = compose.ticks()
    until(compose.ticks, lambda later: later > count + 1, what="later lines")
    assert 0 < len(compose("logs", "--follow", "--until", end).stdout.splitlines()) <= count


def test_a_mounted_file_is_writable(compose: Project) -> None:
    script = "echo second >>/etc/app.ini; cat /etc/app.ini"
    assert compose("exec", "-T", "--interactive=false", "ticker", "sh", "-c", script).stdout == "first\nsecond\n"


def test_a_new_secret_leaves_the_containers_own_files(compose: Project) -> None:
    def shell(script: str) -> str:
        return compose("exec", "-T", "--interactive=false", "ticker", "sh", "-c", script, check=False).stdout

    shell("echo kept >/own")
    (compose.directory / "password").write_text("second password")
    compose("up", "--wait")
    until(lambda: shell("cat /run/secrets/password"), lambda text: "second" in text, what="the new secret")
    assert shell("cat /own") == "kept\n"


def test_run_starts_no_second_server_on_a_volume(compose: Project) -> None:
    refused = compose.run("ticker", check=False)
    assert (refused.returncode, "tools-data" in refused.stderr, refused.stdout) == (1, True, ""), refused.stderr


def test_run_mounts_local_directories_and_volumes(compose: Project) -> None:
    (compose.directory / "in").mkdir()
    (compose.directory / "in/name").write_text("copy")
    mounts = (f"{compose.directory}/in:/in:ro", f"{compose.directory}/out:/out", "data:/again:ro")
    script = "cp /again/ticks /out/$(cat /in/name) && ! touch /in/more"
    compose.run(*(f"--volume={mount}" for mount in mounts), "ticker", "sh", "-c", script)
    assert (compose.directory / "out/copy").read_text().startswith("\n")
    assert [path.name for path in (compose.directory / "in").iterdir()] == ["name"]
