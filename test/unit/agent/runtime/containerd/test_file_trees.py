"""The files of a mount on the node's disk, and how they are replaced."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd.volumes import file_trees
from cloudless.agent.runtime.containerd.volumes.file_trees import Ownership
from cloudless.agent.runtime.containerd.volumes.volume_files import File

OWNER = Ownership()


def files(**texts: str) -> dict[tuple[str, ...], File]:
    return {tuple(name.split("_")): File(text.encode(), 0o640) for name, text in texts.items()}


def visible(root: Path) -> dict[str, str]:
    found = {}
    for directory, directories, names in os.walk(root, followlinks=True):
        directories[:] = [name for name in directories if not name.startswith("..")]
        found |= {str(Path(directory, name).relative_to(root)): Path(directory, name).read_text() for name in names}
    return found


def test_files_that_cannot_change_are_plain(tmp_path):
    root = file_trees.create(tmp_path / "m", files(a="1", d_b="2"), OWNER, mountpoints={}, follows=False)
    assert not any(path.is_symlink() for path in root.rglob("*"))
    assert (root / "d" / "b").stat().st_mode & 0o777 == 0o640
    assert not file_trees.update(tmp_path / "m", files(a="3"), OWNER, mountpoints=())
    assert visible(root) == {"a": "1", "d/b": "2"}


def test_an_update_keeps_the_mount_points_and_leaves_one_version(tmp_path):
    mountpoints = {("d", "cache"): True, ("hosts",): False}
    root = file_trees.create(
        tmp_path / "m", files(a="1", d_b="2", hosts="x"), OWNER, mountpoints=mountpoints, follows=True
    )
    inodes = [root.joinpath(*parts).lstat().st_ino for parts in mountpoints]
    assert not file_trees.update(tmp_path / "m", files(a="1", d_b="2", hosts="x"), OWNER, mountpoints=mountpoints)
    assert file_trees.update(tmp_path / "m", files(a_c="3", d_e="4"), OWNER, mountpoints=mountpoints)
    assert visible(root) == {"a/c": "3", "d/e": "4", "hosts": ""}
    assert [root.joinpath(*parts).lstat().st_ino for parts in mountpoints] == inodes
    assert len(list(root.glob("..*"))) == 2


@pytest.mark.parametrize("written", [0, 1])
def test_an_interrupted_update_shows_the_old_files_until_it_is_repeated(tmp_path, monkeypatch, written):
    root = file_trees.create(tmp_path / "m", files(a="1", b="1"), OWNER, mountpoints={}, follows=True)
    write, left = Path.write_bytes, iter(range(written))

    def until_full(path: Path, data: bytes) -> int:
        if next(left, None) is None:
            raise OSError("the disk is full")
        return write(path, data)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "write_bytes", until_full)
        with pytest.raises(OSError, match="full"):
            file_trees.update(tmp_path / "m", files(a="2", b="2"), OWNER, mountpoints=())
    assert visible(root) == {"a": "1", "b": "1"}
    assert file_trees.update(tmp_path / "m", files(a="2", b="2"), OWNER, mountpoints=())
    assert visible(root) == {"a": "2", "b": "2"}
