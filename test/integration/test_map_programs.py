"""A real program of conda-forge in a batch, under containerd, proot and the sandbox of processes."""

from __future__ import annotations

import os
import subprocess
import sys
import venv
import wave
import zipfile
from pathlib import Path

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.testing import conda_mirror
from cloudless.testing.package_files import wheel

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

SHM = ("--shm-size", "96Mi", "--allow-unsandboxed")  # with these, the phone runs the built-in image under proot


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", conda_mirror.alias())
    with wave.open("a.wav", "w") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(1600))


@pytest.mark.parametrize(("node", "flags"), [("server", SHM), ("phone", ()), ("phone", SHM)])
def test_a_program_goes_along_and_items_cannot_change_it(pool, node, flags):
    script = 'sox {} {.}.flac && ! touch "$CONDA_PREFIX/bin/spoilt" && { df -k /dev/shm || true; }'
    pool.map("a.wav", "--with", "sox", "--results", "out", "-l", f"node={node}", *flags, "--", script)
    assert Path("out/a.wav/a.flac").read_bytes().startswith(b"fLaC")
    assert "spoilt" in Path("out/a.wav/stderr").read_text()
    assert node != "server" or " 98304 " in Path("out/a.wav/stdout").read_text()


def test_a_program_comes_unasked_and_an_unknown_one_leaves_no_batch(pool):
    out, _ = pool.map("a.wav", "--retries", "0", "-l", "node=server", "--", "soxi", "-r", "{}")
    assert out == "8000\n"
    _, said = pool.map("a.wav", "--with", "sox=0.0.1", "--", "soxi", status=FailedPrecondition.exit_code)
    assert "conda-forge has no package sox" in said
    _, said = pool.map("a.wav", "--python", "3.0", "--", "true", status=FailedPrecondition.exit_code)
    assert "conda-forge has no package python 3.0" in said
    assert pool.fabric.get("workflows") == []


@pytest.mark.parametrize("node", ["server", "laptop"])
def test_items_run_the_users_own_programs_with_their_libraries_and_settings(pool, node):
    """conda-forge's copy here has no Perl, which loads modules and shared objects from /usr and reads /etc."""
    Path("job.py").write_text(
        "import socket, sqlite3, ssl, subprocess, sys, xml.parsers.expat\n"
        "socket.gethostbyname('localhost')\n"
        "subprocess.run(['perl', '-MPOSIX', '-e', 'print $^V, floor(2.5), -s \"/etc/os-release\"'], check=True)\n"
        "print(sys.prefix)\n"
        "open(sys.argv[1] + '.done', 'w').close()\n"
    )
    local = subprocess.run([sys.executable, "job.py", "local"], capture_output=True, text=True, check=True).stdout
    arguments = ("--merge", "-l", f"node={node}", "--", sys.executable, "job.py", "{}")
    assert pool.map(*arguments, stdin="a\nb\nc\n")[0] == 3 * local
    assert sorted(os.listdir()) == ["a.done", "a.wav", "b.done", "c.done", "job.py", "local.done"]


def test_a_node_without_the_users_version_of_a_program_gets_no_items(pool):
    _, said = pool.map("a.wav", "-l", "node=phone", "--", "perl", "-v", status=FailedPrecondition.exit_code)
    assert "--with perl takes conda-forge's version" in said


@pytest.mark.parametrize("node", ["server", "laptop"])
@pytest.mark.parametrize("probe", ["os.system('/usr/bin/perl -e print+7')", "print(os.path.exists('/usr/share/perl'))"])
def test_no_item_goes_on_without_a_file_of_the_users_system(pool, node, probe):
    Path("job.py").write_text(f"import os, pwd\n{probe}\nprint(pwd.getpwuid(os.getuid()).pw_name)\n")
    local = subprocess.run([sys.executable, "job.py"], capture_output=True, text=True, check=True).stdout
    assert pool.map("-l", f"node={node}", "--", "python", "job.py", stdin="a\nb\nc\nd\ne\n")[0] == 5 * local


def test_a_lent_node_gets_no_file_of_the_users_system(pool):
    arguments = "-l", "node=server", "-N0", "--", "[ -d /usr/share/perl ] || echo absent; id -un"
    pool.fabric.ctl("node", "own", "server", "--no")
    try:
        assert "looks for /usr/share/perl" in pool.map(*arguments, stdin="a\n", status=1)[1]
        assert pool.map("--exclude", "/usr/share/perl", *arguments, stdin="a\n")[0] == "absent\nroot\n"
    finally:
        pool.fabric.ctl("node", "own", "server")


@pytest.mark.parametrize("node", ["server", "phone"])
def test_a_package_that_an_item_only_looks_for_goes_along(pool, node):
    Path("job.py").write_text("import importlib.util, sys\nprint(importlib.util.find_spec(sys.argv[1]) is not None)\n")
    site = Path("mine/lib", f"python3.{sys.version_info.minor}", "site-packages")
    venv.create("mine", symlinks=True)
    zipfile.ZipFile(wheel(Path("wheels"), "fast")).extractall(site)
    (site / "fast-1.dist-info/top_level.txt").write_text("fast\n")
    variables = {
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": os.path.abspath("wheels"),
        "XDG_CACHE_HOME": os.path.abspath(".c"),
    }
    arguments = "-k", "-l", f"node={node}", "--", "mine/bin/python", "job.py", "{}"
    assert pool.map(*arguments, stdin="absent\nfast\n", env=variables)[0] == "False\nTrue\n"
