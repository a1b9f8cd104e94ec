"""cloudlessctl on a Python that has no POSIX modules and functions, as on Windows."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from cloudless.archive.report import Report
from cloudless.contexts import Context, Contexts, load
from cloudless.ctl.commands.cp import by_path
from cloudless.host import portable

PROGRAM = """
import asyncio, importlib, os, pkgutil, re, shutil, signal, socket, subprocess, sys, tempfile
import platformdirs  # like the standard library, it chooses its code by sys.platform
for name in "fcntl termios tty pty pwd grp resource syslog uvloop".split():
    sys.modules[name] = None
for module, missing in {
    os: "O_(CLOEXEC|DIRECTORY|NO.*|PATH)|fork.*|get(e?[ug]id|pg.*)|f?chown|fchmod|p(read|write)|killpg|setsid|statvfs",
    signal: "SIG(?!INT$|TERM$|ABRT$|_).*|pthread_.*|alarm|setitimer",
    socket: "AF_UNIX|SOCK_(CLOEXEC|NONBLOCK)|MSG_DONTWAIT",
}.items():
    for name in filter(re.compile(missing).fullmatch, dir(module)):
        delattr(module, name)
from cloudless.ctl.main import main
for package in ("ctl", "client", "console"):
    top = importlib.import_module(f"cloudless.{package}")
    for each in pkgutil.walk_packages(top.__path__, f"{top.__name__}."):
        if not each.name.endswith("__main__"):
            importlib.import_module(each.name)
main()
"""


@pytest.mark.slow
def test_every_module_loads_and_the_contexts_file_is_changed(tmp_path: Path) -> None:
    Contexts().merge(Context("a")).save(config := tmp_path / "config.yaml")
    command = [sys.executable, "-c", PROGRAM, "config", "rename-context", "a", "b"]
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(config)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert [each.name for each in load(config).contexts] == ["b"]


@pytest.fixture
def as_on_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(portable, "POSIX", False)


def unpack(data: bytes, base: Path, *, only: str, rename: str | None = None) -> Report:
    unpacker = by_path.Unpacker(str(base), rename=rename, only=only)
    try:
        unpacker.feed(data)
        return unpacker.finish()
    finally:
        unpacker.abandon()


@pytest.mark.usefixtures("as_on_windows")
def test_a_tree_is_copied_by_path_without_its_links(tmp_path: Path) -> None:
    (tmp_path / "site" / "empty").mkdir(parents=True)
    (tmp_path / "site" / "é.bin").write_bytes(b"\r\n\x1a\n" * 200)
    (tmp_path / "site" / "link").symlink_to("empty")
    sent = Report()
    data = b"".join(by_path.packed(str(tmp_path / "site"), "site", sent, contents=False))
    assert (sent.files, sent.left_out_count) == (1, 1)
    assert unpack(data, tmp_path, only="site", rename="copy") == Report(files=1)
    assert sorted(os.listdir(tmp_path / "copy")) == ["empty", "é.bin"]
    assert (tmp_path / "copy" / "é.bin").read_bytes() == b"\r\n\x1a\n" * 200


@pytest.mark.usefixtures("as_on_windows")
@pytest.mark.parametrize("name", ["a/../x", "a/..\\x", "a/C:x", "a/x:stream", "a/NUL.txt", "a/x.", "a/link/x", "b/x"])
def test_a_name_that_leads_elsewhere_on_windows_is_left_out(tmp_path: Path, name: str) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "link").symlink_to(tmp_path)
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
        archive.addfile(tarfile.TarInfo(name))
    report = unpack(data.getvalue(), tmp_path, only="a")
    assert (report.files, report.left_out_count) == (0, 1)
    assert (os.listdir(tmp_path), os.listdir(tmp_path / "a")) == (["a"], ["link"])
