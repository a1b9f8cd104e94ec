"""Volumes that are a directory of the node or on its other disk, with real containers, through the CLI."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes import external
from cloudless.agent.volumes.disk import filesystems
from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("libraries"), pytest.mark.timeout(400)]

IMAGE = "cloudless.local/box:libraries"
NODE = AgentPlan("n1", 1, runtimes=("containerd",), settings={"owner-disk": "2Gi", "owner-dedicated": "true"})
until = partial(waiting.until, timeout_s=120, retry=(CloudlessError,))


class Disk:
    """A file system on a loop device, with its mount point."""

    def __init__(self, point: Path, size: str = "64M") -> None:
        self.point, self._image = point, point.with_suffix(".img")
        point.mkdir()
        subprocess.run(["mkfs.ext4", "-q", str(self._image), size], check=True, capture_output=True)
        self.mount()

    def mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", str(self._image), str(self.point)], check=True)

    def unmount(self) -> None:
        subprocess.run(["umount", "--lazy", str(self.point)], check=True)


@pytest.fixture(scope="module")
def root() -> Iterator[Path]:
    directory = Path(tempfile.mkdtemp(prefix="cloudless-libraries-"))
    yield directory
    mounts.unmount_below(directory)
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def fabric(root: Path) -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    (kept := root / "kept").mkdir()
    (kept / "film").write_text("film")
    with running_fabric(root / "fabric", tag="cllib", agents=[NODE], in_process_ctl=True) as local:
        build_image(root / "box.tar", IMAGE, cmd=["sleep", "100000"])
        local.ctl("image", "import", str(root / "box.tar"))
        local.ctl("volume", "create", "kept", "--directory", str(kept))
        uid = until(lambda: (found := status(local, "kept"))["phase"] == "Ready" and found["uid"], what="the volume")
        assert (external.MOUNTS / uid / "data/film").exists()
        yield local
    # The node was purged, with its volumes.
    assert (os.listdir(kept), (external.MOUNTS / uid).exists()) == (["film"], False)


def status(fabric: LocalFabric, name: str) -> dict[str, Any]:
    return dict(fabric.get("volume", name)[0]["status"])


def compose(fabric: LocalFabric, home: Path, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    return fabric.ctl("compose", "-f", str(home / "compose.yaml"), *arguments, check=check)


def up(fabric: LocalFabric, home: Path, *volumes: str, flags: tuple[str, ...] = (), **named: Any) -> str:
    service = {"image": IMAGE, "restart": "always", "stop_grace_period": "1ms", "volumes": volumes}
    home.mkdir(exist_ok=True)
    (home / "compose.yaml").write_text(json.dumps({"services": {"main": service}, "volumes": named}))
    return compose(fabric, home, "up", "-d", "--wait", *flags).stderr


def shell(fabric: LocalFabric, home: Path, script: str) -> str:
    return fabric.ctl("exec", f"workload/{home.name}-main", "--", "sh", "-c", script).stdout.strip()


def waits(fabric: LocalFabric, app: str) -> str:
    """Why the app's replica runs no container; empty if it runs one."""
    (found,) = (each["status"] for each in fabric.get("replicas") if each["workload"] == f"{app}-main")
    runs = any(each.get("state") == "running" for each in found.get("containers", ()))
    return "" if runs else f"{found.get('reason')}: {found.get('message')}"


@pytest.mark.soak
def test_two_apps_share_a_directory_with_hard_links_and_wait_for_its_disk(fabric: LocalFabric, root: Path) -> None:
    disk, fetcher, player = Disk(root / "hdd"), root / "fetcher", root / "player"
    fabric.ctl("volume", "create", "media", "--node", "n1", "--directory", str(disk.point))
    up(fabric, fetcher, "media:/data", media={"external": True})
    up(fabric, player, "media:/media:ro", media={"external": True})
    shell(fabric, fetcher, "cd /data; mkdir downloads films; echo film >downloads/a; ln downloads/a films/a")
    assert shell(fabric, player, "stat -c '%h %i' /media/films/a") == f"2 {(disk.point / 'downloads/a').stat().st_ino}"

    disk.unmount()
    for app in ("fetcher", "player"):
        assert f"is not mounted at {disk.point}" in until(partial(waits, fabric, app), what=f"{app} to stop")
    assert "is not mounted" in until(lambda: status(fabric, "media")["message"], what="the volume's message")
    assert os.listdir(disk.point) == []
    disk.mount()
    assert until(lambda: shell(fabric, player, "cat /media/films/a"), what="the player to start again") == "film"

    compose(fabric, fetcher, "down", "-v")
    fabric.ctl("app", "delete", "player", "--volumes")
    deleted = until(lambda: fabric.ctl("delete", "volume", "media", "--wait"), what="the deletion")
    assert f"the files in {disk.point} stay" in deleted.stderr
    assert (disk.point / "films/a").read_text() == "film\n"


@pytest.mark.soak
def test_no_command_replaces_the_files_of_a_directory(fabric: LocalFabric, root: Path) -> None:
    said = fabric.ctl("volume", "create", "typo", "--directory", str(root / "fotos")).stderr
    assert "does not exist on the node" in said or "has not mounted it yet" in said
    assert "does not exist on the node" in until(lambda: status(fabric, "typo")["message"], what="its message")
    (photos := root / "photos").mkdir(mode=0o750)
    (photos / "one").write_text("one")
    os.link(photos / "one", photos / "again")
    fabric.ctl("volume", "create", "photos", "--directory", str(photos), "--read-only")
    up(fabric, root / "gallery", "photos:/photos", photos={"external": True})
    assert "Read-only" in shell(fabric, root / "gallery", "rm /photos/one 2>&1 || true")
    compose(fabric, root / "gallery", "down")
    fabric.ctl("volume", "snapshot", "photos", "--name", "first", "--timeout", "200s")
    (photos / "two").write_text("two")

    for command in (
        ("restore", "photos", "first", "--yes"),
        ("failover", "photos", "--yes"),
        ("move", "photos"),
        ("resize", "photos", "1Gi"),
        ("import", "photos", str(root / "kept"), "--replace"),
    ):
        refused = fabric.ctl("volume", *command, check=False)
        assert refused.returncode != 0
        assert re.search("never (moves or )?replaces|no size of its own", refused.stderr)
    assert (sorted(os.listdir(photos)), photos.stat().st_mode & 0o777) == (["again", "one", "two"], 0o750)

    fabric.ctl("volume", "clone", "first", "copy", "--node", "n1", "--timeout", "200s")
    up(fabric, root / "gallery", "copy:/photos", copy={"external": True})
    assert shell(fabric, root / "gallery", "cd /photos; ls; stat -c %h one; cat again") == "again\none\n2\none"
    fabric.ctl("app", "delete", "gallery")


@pytest.mark.soak
def test_a_volume_on_another_disk_takes_no_lent_space_and_waits_for_the_disk(fabric: LocalFabric, root: Path) -> None:
    disk, home = Disk(root / "large", "8G"), root / "vault"
    fabric.ctl("volume", "create", "large", "--disk", str(disk.point), "--size", "2100Mi")
    up(fabric, home, "large:/data", large={"external": True})
    shell(fabric, home, "echo one >/data/file")
    fabric.ctl("volume", "snapshot", "large", "--name", "one", "--timeout", "200s")
    shell(fabric, home, "echo two >/data/file; sync")
    fabric.ctl("volume", "resize", "large", "2200Mi")
    until(lambda: status(fabric, "large")["nodeSizeBytes"] == 2200 * 2**20, what="the growth")

    fabric.stop("agent-n1")
    disk.unmount()
    fabric.start_agent(NODE)
    assert "is not mounted" in until(lambda: waits(fabric, "vault"), what="the app to stop")
    assert os.listdir(disk.point) == []
    disk.mount()
    assert until(lambda: shell(fabric, home, "cat /data/file"), what="the app to start again") == "two"

    fabric.ctl("volume", "restore", "large", "one", "--yes", "--timeout", "200s")
    assert until(lambda: shell(fabric, home, "cat /data/file"), what="the restored app") == "one"
    assert (disk.point / "cloudless-volumes" / status(fabric, "large")["uid"] / "disk.img").exists()
    refused = fabric.ctl("volume", "create", "whole", "--directory", str(disk.point), check=False)
    assert "would expose the volumes" in refused.stderr
    fabric.ctl("app", "delete", "vault")
    until(lambda: fabric.ctl("delete", "volume", "large", "--wait"), what="the deletion")
    until(lambda: os.listdir(disk.point) == ["lost+found"], what="the images to be removed")


@pytest.mark.soak
def test_two_projects_see_the_same_local_directory(fabric: LocalFabric, root: Path) -> None:
    (root / "local").mkdir()
    (root / "local/old").write_text("film")
    up(fabric, root / "writer", "../local:/media", flags=("--import-data",))
    up(fabric, root / "reader", "../local:/media:ro", flags=("--import-data",))
    shell(fabric, root / "writer", "echo film >/media/new")
    assert shell(fabric, root / "reader", "ls /media") == "new\nold"
