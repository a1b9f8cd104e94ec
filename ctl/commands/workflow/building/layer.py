"""Installs requirements for the base image's Python, and packs them with the code. Equal files give an equal layer."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from cloudless.ctl.commands.workflow.building.base import Interpreter
from cloudless.errors import FailedPrecondition, InvalidArgument

CODE: Final = "/app"
PACKAGES: Final = "/app-packages"
MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64", "arm": "armv7l", "386": "i686"}
_GLIBC_MINOR: Final = 28  # Debian 10, Ubuntu 20.04 and RHEL 8 have at least this one
_STDERR: Final = 2


def install(requirements: Path, target: Path, python: Interpreter, architecture: str) -> None:
    """Takes only wheels, so no package's code runs here. Raises FailedPrecondition (BuildFailed)."""
    if find_spec("pip") is None:
        remedy = f"run {sys.executable} -m ensurepip"
        raise FailedPrecondition("pip is not installed beside cloudlessctl", reason="BuildFailed", remedy=remedy)
    kinds = ["musllinux_1_2", "musllinux_1_1"]
    if not python.musl:
        kinds = [*(f"manylinux_2_{minor}" for minor in range(_GLIBC_MINOR, 4, -1)), "manylinux2014"]
    command = [sys.executable, "-I", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
    command += ["--root-user-action=ignore", "--no-warn-conflicts", "--only-binary=:all:", "--implementation=cp"]
    command += [f"--platform={kind}_{MACHINES.get(architecture, architecture)}" for kind in kinds]
    command += [f"--python-version={python.version}", f"--target={target}", f"--requirement={requirements.absolute()}"]
    target.mkdir()
    done = subprocess.run(command, cwd=requirements.parent, stdin=subprocess.DEVNULL, stdout=_STDERR, check=False)
    if done.returncode:
        raise FailedPrecondition(
            f"pip cannot install {requirements} for Python {python.version} on linux/{architecture}",
            reason="BuildFailed",
            remedy="see its messages above; each requirement needs a wheel for that platform",
        )
    _strip_local_paths(target)


def _strip_local_paths(target: Path) -> None:
    """pip writes the path of this interpreter into scripts, and their hashes and local paths into its records."""
    for script in target.glob("bin/*"):
        head, _, rest = script.read_bytes().partition(b"\n") if script.is_file() else (b"", b"", b"")
        if head == b"#!/bin/sh" and rest.startswith(b"'''exec' "):  # for a path that is too long for one line
            head, rest = b"#!python", rest.split(b"\n", 2)[2]
        if head.startswith(b"#!") and b"python" in head:
            script.write_bytes(b"#!/usr/bin/env python3\n" + rest)
    for record in target.glob("*.dist-info/RECORD"):
        record.with_name("direct_url.json").unlink(missing_ok=True)
        lines = record.read_bytes().splitlines(keepends=True)
        record.write_bytes(b"".join(x for x in lines if not x.startswith(b"../") and b"/direct_url.json," not in x))


def write_layer(layer: Path, code: Path, packages: Path | None, *, left_out: frozenset[Path]) -> int:
    """Returns the number of code files. Raises InvalidArgument for a file that cannot go into an image."""

    def is_code(path: Path) -> bool:
        # Hidden files often hold credentials: .env, .git, .aws.
        hidden = path.name.startswith(".") or path.name == "__pycache__" or (path / "pyvenv.cfg").exists()
        return not hidden and path not in left_out

    with tarfile.open(layer, "w", format=tarfile.PAX_FORMAT) as archive:
        count = sum(_add(archive, code, path, CODE) for path in _walk(code, is_code))
        for path in _walk(packages, lambda _: True) if packages else ():
            _add(archive, packages or code, path, PACKAGES)
    return count


def _walk(path: Path, wanted: Callable[[Path], bool]) -> Iterator[Path]:
    yield path
    if path.is_dir() and not path.is_symlink():
        for child in filter(wanted, sorted(path.iterdir(), key=lambda each: each.name)):
            yield from _walk(child, wanted)


def _add(archive: tarfile.TarFile, root: Path, path: Path, inside: str) -> bool:
    """Adds an entry without its times, owners or umask. Returns whether it is a file."""
    found, entry = path.lstat(), tarfile.TarInfo((Path(inside[1:]) / path.relative_to(root)).as_posix())
    entry.mode = 0o644 if stat.S_ISREG(found.st_mode) and not found.st_mode & stat.S_IXUSR else 0o755
    if stat.S_ISREG(found.st_mode):
        entry.size = found.st_size
        with path.open("rb") as file:
            archive.addfile(entry, file)
        return True
    if stat.S_ISDIR(found.st_mode):
        entry.type = tarfile.DIRTYPE
    elif stat.S_ISLNK(found.st_mode) and (target := Path(os.path.realpath(path))).is_relative_to(root):
        entry.type, entry.linkname = tarfile.SYMTYPE, Path(os.path.relpath(target, path.parent)).as_posix()
    else:
        what = f"a link that leaves {root}" if stat.S_ISLNK(found.st_mode) else "not a file or a directory"
        raise InvalidArgument(f"{path} is {what}", reason="BadFile", remedy="remove it, or copy the file there")
    archive.addfile(entry)
    return False
