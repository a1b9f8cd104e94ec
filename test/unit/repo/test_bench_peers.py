"""Peers of benchmarks are unpacked with the real dpkg, from packages that a stand-in for apt-get hands out."""

import os
import shutil
import subprocess

import pytest

from cloudless.testing import bench_peers as peers
from cloudless.testing.missing import missing

APT_GET = """case "$1 $2 $4" in
  "install --simulate peer") printf 'Inst libpeer (1)\\nInst peer (1)\\n' ;;
  download*) shift; for name; do cp "${0%/*}/$name.deb" .; done ;;
  *) echo "E: Unable to locate package" >&2; exit 100 ;;
esac"""


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.fixture(autouse=True)
def archive(tmp_path, monkeypatch):
    if not shutil.which("dpkg"):
        missing("dpkg")
    script(tmp_path / "apt-get", APT_GET)
    script(tmp_path / "peer/usr/sbin/peerd", 'PATH=$LD_LIBRARY_PATH exec library "$@"')
    script(tmp_path / "libpeer/usr/lib/x86_64-linux-gnu/library", 'echo "$1"')
    for name in ("peer", "libpeer"):
        script(tmp_path / name / "DEBIAN/postinst", f"touch {tmp_path}/started")
        (tmp_path / name / "DEBIAN/control").write_text(f"Package: {name}\nVersion: 1\nArchitecture: all\n")
        subprocess.run(["dpkg-deb", "--nocheck", "-Znone", "-b", tmp_path / name], check=True, capture_output=True)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(peers, "UNPACKED", tmp_path / "a checkout")


def test_a_missing_peer_runs_with_its_libraries_and_starts_no_service(tmp_path):
    peers.require({"peerd": "peer"})
    assert subprocess.check_output(["peerd", "two words"]) == b"two words\n"
    assert not (tmp_path / "started").exists()


def test_a_peer_that_cannot_be_unpacked_is_named_with_the_cause(capsys):
    assert not peers.available("other", {"otherd": "other"})
    assert "cannot unpack other: E: Unable to locate package" in capsys.readouterr().err
    with pytest.raises(SystemExit, match="needs otherd"):
        peers.require({"otherd": "other"})
