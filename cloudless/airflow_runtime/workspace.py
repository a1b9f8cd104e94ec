"""Gives a task the files of earlier tasks, as on one machine, and notices when they are gone. See `layout`."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import functools
import importlib
import json
import os
import re
import shlex
import shutil
import site
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from urllib.parse import unquote

from . import PROJECT, PROJECT_SOURCE, layout, own_code
from .environment import MANIFEST
from .project_files import ProjectFiles, Version, shared_directory, shared_file

_DAY_S = 86_400
_RECEIPT_DAYS = 400
_EXPIRING = ("tmp", "var-tmp", "xcoms", "attempts")
# The tasks of older images copy what they create in these directories to one entry of `layout.SYSTEM`.
_FORMER_PARENTS = ("app", "home", "media", "mnt", "opt", "root", "srv", "usr/local", "var", "var/lib")
_OFFICIAL_PROGRAM = re.compile(r"/home/(?:airflow|astro)/\.local/bin/[\w.-]+")
_OF_WORKERS = ("sem.", "joblib", "psm_", "torch_", "__KMP")
_BYTECODE = "__pycache__"


class Workspace:
    """Manages the workspace volume at `root`. The methods raise OSError."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._project: ProjectFiles | None = None

    def install_project(self, version: Version) -> None:
        """Installs the project's files, which keep their version until `loaded`. If the directory has a newer one, the
        task imports its image's code."""
        self._project = self._project or ProjectFiles(Path(PROJECT_SOURCE), Path(PROJECT), self.root / "replaced")
        if self._project.install(version):
            own_code.install()

    def loaded(self) -> None:
        """Lets other tasks change the project's directory again."""
        if self._project:
            self._project.loaded()

    def enter(self) -> None:
        """Sets the task's home, and gives it the files that the tasks of older images have left."""
        os.environ.setdefault("PYTHONUSERBASE", site.getuserbase())  # the image's packages may be in its own home
        os.environ["HOME"] = str(shared_directory(self.root / layout.HOME))
        system = shared_directory(self.root / layout.SYSTEM)
        with shared_file(self.root / "upgrading") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            for quoted in sorted(system.glob("*%2F*")):
                if not quoted.is_symlink() and unquote(quoted.name).rpartition("/")[0] in _FORMER_PARENTS:
                    _unquote(quoted)

    def receipt(self, now: float) -> str:
        """Writes a new receipt, syncs the volume, and returns the receipt for the task's output. A volume that was
        replaced, or put back to an earlier state, lacks it."""
        day, line = _day(now), os.urandom(6).hex()
        with shared_file(shared_directory(self.root / "receipts") / day) as file:
            file.write(f"{line}\n")
            file.flush()
            if ctypes.CDLL(None, use_errno=True).syncfs(file.fileno()):  # a power cut must not empty the task's files
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return f"{day}-{line}"

    def lacks(self, receipts: Iterable[str]) -> bool:
        """Returns whether one of these receipts is missing from the volume."""
        days: dict[str, set[str]] = {}
        for day, _, line in (receipt.partition("-") for receipt in receipts):
            days.setdefault(day, set()).add(line)
        try:
            return any(lines - set((self.root / "receipts" / day).read_text().split()) for day, lines in days.items())
        except FileNotFoundError:
            return True

    def sweep(self, now: float) -> list[str]:
        """Once a day, removes the temporary files and XComs that no task has used for long. Returns their paths."""
        with shared_file(self.root / "swept") as stamp:
            fcntl.flock(stamp, fcntl.LOCK_EX)
            if (self.root / "swept").read_text() == _day(now):
                return []
            stamp.truncate(0)
            stamp.write(_day(now))
            stamp.flush()
        before = now - layout.KEPT_DAYS * _DAY_S
        unused = [path for name in _EXPIRING for path in _unused(self.root / name, before)]
        files = [str(path.relative_to(self.root)) for path in unused if not path.is_dir()]
        temporary = [file for file in files if file.startswith(("tmp/", "var-tmp/"))]
        # First the receipts, so that no task of those days can go on without its files.
        last_day = _day(before if temporary else now - _RECEIPT_DAYS * _DAY_S)
        for day_file in shared_directory(self.root / "receipts").iterdir():
            if day_file.name <= last_day:
                day_file.unlink(missing_ok=True)
        for path in unused:
            with contextlib.suppress(OSError):  # a directory that has files
                path.rmdir() if path.is_dir() and not path.is_symlink() else path.unlink()
        return temporary


@functools.cache
def mounted() -> Workspace | None:
    """Returns this task's workspace, or None if it has none."""
    return Workspace(Path(layout.ROOT)) if os.path.isdir(layout.ROOT) else None


def prepare() -> None:
    """Installs the project into the workspace, and sets the task's home. Call it before Airflow is imported, which
    reads its settings from the project. Raises OSError."""
    if space := mounted():
        stated = json.loads(Path(__file__).with_name(MANIFEST).read_bytes())
        image, applied = os.environ.get(layout.IMAGE_VARIABLE, ""), int(os.environ.get(layout.APPLIED_VARIABLE, "0"))
        space.install_project(Version(image, applied, stated["is_whole"]))
        space.enter()


def begin_task() -> None:
    """Removes unused files, and prepares the workspace again, as other tasks may have run since `prepare`. Call it when
    the task has its input. Raises OSError."""
    if (space := mounted()) and (removed := space.sweep(time.time())):
        names = ", ".join(removed[:20]) + (", ..." if len(removed) > 20 else "")
        sys.stderr.write(f"note: removed {len(removed)} files that were unused for {layout.KEPT_DAYS} days: {names}\n")
    prepare()
    if os.path.isdir(packages := site.getusersitepackages()):  # an earlier task may have run `pip install`
        site.addsitedir(packages)
    importlib.invalidate_caches()


def add_named_programs(dag_file: str) -> None:
    """Puts a program such as dbt where Airflow's official image has it, if the DAG file names it by that path."""
    for path in map(Path, _OFFICIAL_PROGRAM.findall(Path(PROJECT_SOURCE, dag_file).read_text("utf-8", "replace"))):
        if not path.exists() and (real := shutil.which(path.name)):
            with contextlib.suppress(OSError):  # the command then says what is missing
                partial = shared_directory(path.parent) / f".{os.urandom(8).hex()}"
                partial.write_text(f'#!/bin/sh\nexec {shlex.quote(real)} "$@"\n', encoding="utf-8")
                partial.chmod(0o755)
                partial.replace(path)


def in_shared_memory() -> list[str]:
    """Returns the files in /dev/shm, without those that worker processes use to communicate."""
    return [str(file) for file in Path("/dev/shm").glob("*") if not file.name.startswith(_OF_WORKERS)]  # noqa: S108


def failure(error: OSError) -> str:
    """Returns the message, with a remedy, for an error in using the workspace."""
    remedy = f"see `cloudlessctl describe volume {layout.VOLUME}`; if it is full, remove files or lend more disk space"
    return f"cannot use the workspace: {error}; {remedy}"


def _unquote(quoted: Path) -> None:
    """Moves an older image's entry to its real path. A link stays for the tasks that still run such an image."""
    name = unquote(quoted.name)
    if os.path.lexists(target := quoted.parent / name):
        kept = f"{layout.SYSTEM}/{quoted.name} in the volume {layout.VOLUME}"
        sys.stderr.write(f"warning: an older image has its own /{name}, which is {kept}; apply its DAG files again\n")
        return
    shared_directory(target.parent)
    quoted.rename(target)
    quoted.symlink_to(name)


def _day(now: float) -> str:
    return time.strftime("%Y%m%d", time.gmtime(now))


def _unused(top: Path, before: float) -> Iterator[Path]:
    """Yields the files and directories that were not used since `before`, children first. Listing a directory is no
    use."""
    for directory, inner, names in os.walk(top, topdown=False):
        for name in (*names, *inner):
            with contextlib.suppress(FileNotFoundError):
                found = (path := Path(directory, name)).lstat()
                if max(found.st_mtime, found.st_ctime, found.st_atime if name in names else 0) < before:
                    yield path


def written_since(started: float, directories: Iterable[str]) -> Iterator[str]:
    """Yields the files written since `started`, which a task without a workspace loses with its container."""
    for top in directories:
        for directory, inner, names in os.walk(top):
            inner[:] = [
                name for name in inner if name != _BYTECODE and not os.path.ismount(os.path.join(directory, name))
            ]
            for path in (os.path.join(directory, name) for name in names if not os.path.ismount(top)):
                with contextlib.suppress(OSError):
                    if os.lstat(path).st_ctime >= started:
                        yield path
