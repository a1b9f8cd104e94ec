"""`cloudlessctl disk` on this computer. test_start.py of the integration tests asks real nodes."""

import json
import os
import subprocess
import sys

import pytest

from cloudless.ctl.app import App
from cloudless.ctl.main import run

MIB = 2**20
HOLD = "from cloudless.host import caches; caches.cache_directory('environments'); print(flush=True); input()"


@pytest.fixture
def cache(tmp_path, monkeypatch):
    for name in ("XDG_CACHE_HOME", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    root = tmp_path / ".cache/cloudless"
    names = ("release/dist/1/bundle", "release/packages/a", "environments/a", "uv/a", "map/groups")
    for path in (*(root / name for name in names), tmp_path / ".local/state/cloudless-agent/agent/volume"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(MIB))
    (root / "release/build").mkdir()
    (root / "release/build/bundle").hardlink_to(root / "release/dist/1/bundle")
    (root / "uv/link").symlink_to(tmp_path / ".local")
    return root


def disk(capsys, *flags):
    assert run(["disk", *flags, "-o", "json"], App(environment={})) == 0
    out, err = capsys.readouterr()
    return {item["path"]: item for item in json.loads(out)["items"]}, err


def test_each_file_counts_once_and_nothing_is_deleted(cache, tmp_path, capsys):
    before = set(tmp_path.rglob("*"))
    found, said = disk(capsys)
    sizes = {path.removeprefix(f"{tmp_path}/"): int(item["sizeBytes"]) // MIB for path, item in found.items()}
    assert {path: size for path, size in sizes.items() if not path.startswith("/")} == {
        **{f".cache/cloudless/{name}": 1 for name in ("release/dist", "release", "environments", "uv")},
        ".local/state/cloudless-agent": 1,
    }
    assert ("cloudlessctl disk --free" in said, set(tmp_path.rglob("*"))) == (True, before)


def test_freeing_keeps_releases_data_and_a_cache_in_use(cache, tmp_path, capsys):
    def files():
        return {str(path.relative_to(cache)) for path in cache.rglob("[!.]*") if path.is_file()}

    with subprocess.Popen([sys.executable, "-c", HOLD], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as batch:
        batch.stdout.readline()
        found, said = disk(capsys, "--free")
        batch.communicate(b"\n")
    assert files() == {"release/dist/1/bundle", "environments/a", "map/groups"}
    assert f"a running command uses {cache}/environments" in said
    assert int(found[f"{cache}/release"]["freedBytes"]) // MIB == 1
    disk(capsys, "--free")
    assert files() == {"release/dist/1/bundle", "map/groups"}
    assert (tmp_path / ".local/state/cloudless-agent/agent/volume").exists()


def test_a_cache_that_is_a_link_is_not_emptied(cache, tmp_path, capsys):
    (tmp_path / "big").mkdir()
    (tmp_path / "big/thesis.txt").write_text("mine")
    (cache / "programs").symlink_to(tmp_path / "big")
    _, said = disk(capsys, "--free")
    assert (tmp_path / "big/thesis.txt").read_text() == "mine"
    assert f"{cache}/programs is a link" in said


def test_a_cache_that_is_a_mount_point_is_not_emptied(cache, capsys, monkeypatch):
    monkeypatch.setattr(os.path, "ismount", lambda path: str(path) == f"{cache}/environments")
    disk(capsys, "--free")
    assert ((cache / "environments/a").exists(), (cache / "uv/a").exists()) == (True, False)
