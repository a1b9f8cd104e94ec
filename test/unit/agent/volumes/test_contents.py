"""The first contents of a volume, `copyFrom` and `fsGroup`, on plain directories."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd import persistent_volumes
from cloudless.agent.runtime.containerd.api import types_pb2
from cloudless.agent.runtime.containerd.rootfs import RootFilesystem
from cloudless.agent.volumes import fs_group
from cloudless.agent.volumes.copy_from import copy_changed
from cloudless.agent.volumes.store import NEW_ROOT_MODE
from cloudless.testing.missing import missing


@pytest.fixture(autouse=True)
def root_user():
    if os.geteuid() != 0:
        missing("root, to change the owners of files")


def write(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def read(root: Path) -> dict[str, str]:
    return {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*") if path.is_file()}


def access(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    made = tmp_path / "mount" / "data"
    made.mkdir(parents=True)
    made.chmod(NEW_ROOT_MODE)
    return made


def image(root: Path, files: dict[str, str]) -> RootFilesystem:
    (root / "srv").mkdir(parents=True, mode=0o750)
    os.chown(root / "srv", 999, 998)
    return RootFilesystem([types_pb2.Mount(type="bind", source=str(write(root, files)))])


def test_the_first_image_with_files_fills_a_volume(data: Path, tmp_path: Path) -> None:
    assert not persistent_volumes.seed(data, image(tmp_path / "a", {}), "/elsewhere")
    assert access(data) == (0, 0, NEW_ROOT_MODE)
    assert persistent_volumes.seed(data, image(tmp_path / "b", {"srv/a/b": "first"}), "/srv")
    assert not persistent_volumes.seed(data, image(tmp_path / "c", {"srv/c": "second"}), "/srv")
    assert (read(data), access(data)) == ({"a/b": "first"}, (999, 998, 0o750))


def test_a_volume_with_files_is_not_filled(data: Path, tmp_path: Path) -> None:
    persistent_volumes.seed(write(data, {"rows": "mine"}), image(tmp_path / "a", {"srv/rows": "", "srv/x": ""}), "/srv")
    assert read(data) == {"rows": "mine"}


def test_an_interrupted_copy_is_repeated(data: Path, tmp_path: Path) -> None:
    write(data.parent / "seed.partial", {"a": "ha", "stray": ""})
    persistent_volumes.seed(data, image(tmp_path / "a", {"srv/a": "half"}), "/srv")
    assert read(data) == {"a": "half"}


def test_copy_from_copies_only_what_changed_in_the_source(data: Path, tmp_path: Path) -> None:
    source = write(tmp_path / "source", {"conf/a": "1", "b": "1", "c": "1"})
    (source / "conf/a").chmod(0o444)
    assert copy_changed(source, data, workload="app", uid=1000, gid=50) == []
    assert (access(data / "conf"), access(data / "conf/a")) == ((1000, 50, 0o755), (1000, 50, 0o644))
    write(data, {"conf/a": "edited", "b": "edited", "own": "x"})
    (data / "c").unlink()
    copy_changed(source, data, workload="other", uid=1000, gid=50)
    copy_changed(write(source, {"b": "2", "d": "2"}), data, workload="app", uid=1000, gid=50)
    assert read(data) == {"conf/a": "edited", "b": "2", "d": "2", "own": "x"}


def test_copy_from_follows_no_link_in_the_volume(data: Path, tmp_path: Path) -> None:
    outside = write(tmp_path / "outside", {"a": "host"})
    (data / "conf").symlink_to(outside)
    (data / "b").symlink_to(outside / "a")
    source = write(tmp_path / "source", {"conf/a": "1", "b": "1"})
    assert copy_changed(source, data, workload="app", uid=0, gid=0) == ["conf/a"]
    assert (read(outside), (data / "b").read_text()) == ({"a": "host"}, "1")


def test_fs_group_reaches_every_file_and_follows_no_link(data: Path, tmp_path: Path) -> None:
    outside = write(tmp_path / "outside", {"a": ""})
    before = access(outside), access(outside / "a")
    write(data, {"dir/file": ""})
    (data / "dir/file").chmod(0o400)
    (data / "dir").chmod(0o700)
    (data / "link").symlink_to(outside)
    assert not fs_group.is_applied(data, 2000)
    fs_group.apply(data, 2000)
    assert fs_group.is_applied(data, 2000)
    assert (access(data / "dir"), access(data / "dir/file")) == ((0, 2000, 0o2770), (0, 2000, 0o660))
    assert (access(outside), access(outside / "a")) == before
