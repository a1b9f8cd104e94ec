"""No deletion of the agent enters a mount point."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.host.trees import empty_tree, remove_tree

ROOT = Path(__file__).parents[3]


def test_a_tree_of_any_depth_goes_and_the_targets_of_its_links_stay(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/file").touch()
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/link").symlink_to(tmp_path / "outside")
    here = os.open(tmp_path / "tree", os.O_RDONLY)
    for _ in range(3000):
        os.mkdir("deep", dir_fd=here)
        here, above = os.open("deep", os.O_RDONLY, dir_fd=here), here
        os.close(above)
    os.close(here)
    with pytest.raises(NotADirectoryError):
        remove_tree(tmp_path / "tree/link")
    empty_tree(tmp_path / "tree")
    assert os.listdir(tmp_path / "tree") == []
    remove_tree(tmp_path / "tree")
    remove_tree(tmp_path / "tree", ignore_errors=True)
    with pytest.raises(FileNotFoundError):
        remove_tree(tmp_path / "tree")
    assert [each.name for each in tmp_path.rglob("*")] == ["outside", "file"]


def with_mounts(directory, prepare, program):
    """What the program prints, and the files that are left."""
    script = f'{prepare}; "$0" -c "$1" 2>&1 | tail -n 1; find data -type f | sort'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-ec", script, sys.executable, program]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=True).stdout.splitlines()


@pytest.mark.parametrize("mount", ["mount -t tmpfs none", "mount --bind disk"])
@pytest.mark.parametrize(("tree", "others"), [("data", []), ("data/a/share", ["data/a/z", "data/b/z"])])
def test_a_mounted_disk_keeps_its_files_and_is_named(tmp_path, mount, tree, others):
    prepare = f"mkdir -p disk data/a/share data/b; {mount} data/a/share; touch data/a/share/photo data/a/z data/b/z"
    said, *left = with_mounts(tmp_path, prepare, f"from cloudless.host.trees import *; remove_tree('{tree}')")
    assert said.endswith("mounted there, and its files are kept: 'data/a/share'")
    assert left == ["data/a/share/photo", *others]


def test_a_disk_for_chunks_keeps_its_other_files(tmp_path):
    prepare = "mkdir data; mount -t tmpfs none data; mkdir data/photos data/0f; touch data/photos/a data/0f/chunk"
    program = "from cloudless.agent.storage.holder.layout import *; remove(Path('data'))"
    assert with_mounts(tmp_path, prepare, program) == ["data/photos/a"]


def test_the_agent_and_the_updater_have_no_other_recursive_deletion():
    others = re.compile(r'rmtree|"rm", "-\w*r|"-delete"')
    files = [file for part in ("agent", "cloudless/release/updater") for file in (ROOT / part).rglob("*.py")]
    assert len(files) > 100
    assert [str(file.relative_to(ROOT)) for file in files if others.search(file.read_text())] == []
