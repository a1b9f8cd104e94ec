"""Keeps the project's directory in the workspace at the version of the task's image, and leaves the files of tasks."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import sys
import time
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, NamedTuple, TextIO

_OWN = ".cloudless"
_VERSIONS_MAX = 1000
_WAIT_S = 0.5


def shared_directory(path: Path) -> Path:
    """Tasks may run as different users."""
    if not path.is_dir():
        shared_directory(path.parent)
        with contextlib.suppress(FileExistsError):
            path.mkdir()
            path.chmod(0o777)
    return path


def shared_file(path: Path) -> TextIO:
    """Opens it for appending."""
    file = path.open("a", encoding="utf-8")
    with contextlib.suppress(PermissionError):
        path.chmod(0o666)
    return file


class Version(NamedTuple):
    """The project in a task's image."""

    image: str
    applied: int = 0  # orders the versions of a project, also after a return to earlier files
    is_whole: bool = True  # False: single DAG files, which share the directory with others
    dag_files: Collection[str] = ()


class ProjectFiles:
    """`source` is the project in the image. The record has each installed file's digest, size and time.

    As on one machine, all tasks see the files that were applied last. Only its Python files are put back for a task of
    an older version, because a run keeps the code that it started with.
    """

    def __init__(self, source: Path, target: Path, replaced: Path) -> None:
        self._source, self._target, self._replaced = source, target, replaced
        self._own = shared_directory(target / _OWN)
        self._loading, self._running = shared_file(self._own / "loading"), shared_file(self._own / "running")

    def install(self, version: Version) -> None:
        """No other task changes the version until `loaded`. Raises OSError."""
        fcntl.flock(self._running, fcntl.LOCK_UN)
        fcntl.flock(self._loading, fcntl.LOCK_SH)
        has_waited = False
        while not _is_installed(self._record(), version):
            fcntl.flock(self._loading, fcntl.LOCK_EX)
            if self._must_wait(record := self._record(), version):
                fcntl.flock(self._loading, fcntl.LOCK_UN)
                if not has_waited:
                    sys.stderr.write("note: waiting for the running tasks of a newer version of the project\n")
                has_waited = True
                time.sleep(_WAIT_S)
            elif not _is_installed(record, version):
                self._update(record, version)
            fcntl.flock(self._loading, fcntl.LOCK_SH)  # not atomic, hence the loop
        if self._record()["obsolete"]:
            self._remove_obsolete()
        fcntl.flock(self._running, fcntl.LOCK_SH)

    def loaded(self) -> None:
        fcntl.flock(self._loading, fcntl.LOCK_UN)

    def close(self) -> None:
        """The end of the process does the same."""
        self._loading.close()
        self._running.close()

    def _must_wait(self, record: dict[str, Any], version: Version) -> bool:
        """Whether this version would put older code under a running task. DAG files are read only under the lock."""
        if not _is_older(record, version) or record["version"] == version.image or self._is_idle():
            return False
        modules = (name for name in self._shipped() if name.endswith(".py") and name not in version.dag_files)
        files = record["files"]
        return any(name in files and files[name][0] != _digest(self._source / name) for name in modules)

    def _is_idle(self) -> bool:
        """Whether no task runs in the project."""
        try:
            fcntl.flock(self._running, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        fcntl.flock(self._running, fcntl.LOCK_UN)
        return True

    def _record(self) -> dict[str, Any]:
        try:
            return dict(json.loads((self._own / "files-1.json").read_bytes()))
        except FileNotFoundError:
            return {"version": None, "seen": [], "files": {}, "obsolete": []}

    def _store(self, record: dict[str, Any]) -> None:
        (partial := self._own / "partial.json").unlink(missing_ok=True)
        with partial.open("w", encoding="utf-8") as file:
            json.dump(record, file)
            file.flush()
            os.fsync(file.fileno())
        partial.replace(self._own / "files-1.json")

    def _update(self, record: dict[str, Any], version: Version) -> None:
        files, is_older = record["files"], _is_older(record, version)
        self._store(record | {"version": None})
        shipped = list(self._shipped())
        for name in shipped:
            if not is_older or name.endswith(".py") or not (version.is_whole or name in files):
                self._install_file(name, files)
        obsolete = set(record["obsolete"]) - set(shipped) if is_older else files.keys() - shipped
        if version.is_whole and not is_older:  # a task that lists a directory must not find a withdrawn file
            for name in [each for each in obsolete if not each.endswith(".py")]:
                self._remove_unchanged(name, files)
                obsolete.remove(name)
        if not is_older:
            record |= {"newest": version.image, "applied": max(version.applied, record.get("applied", 0))}
        # The images of release 0.3 read `seen`, and drop `newest` and `applied`.
        seen = list(dict.fromkeys([*record["seen"], version.image]))[-_VERSIONS_MAX:]
        self._store(record | {"version": version.image, "seen": seen, "files": files, "obsolete": sorted(obsolete)})

    def _install_file(self, name: str, files: dict[str, list[Any]]) -> None:
        digest, known, found = _digest(self._source / name), files.get(name), _facts(self._target / name)
        if known and known[0] == digest:
            return
        if found and (not known or known[1:] != found) and _digest(self._target / name) != digest:
            self._set_aside(name)
        self._copy(name)
        files[name] = [digest, *_facts(self._target / name)]

    def _remove_unchanged(self, name: str, files: dict[str, list[Any]]) -> None:
        if files[name][1:] == _facts(self._target / name):
            (self._target / name).unlink()
            del files[name]

    def _shipped(self) -> Iterator[str]:
        """Also makes the directories. A task's own volume in the project gets no files."""
        for directory, inner, names in os.walk(self._source):
            here = Path(directory).relative_to(self._source)
            shared_directory(self._target / here)
            links = [each for each in inner if os.path.islink(os.path.join(directory, each))]
            inner[:] = [x for x in inner if x != "__pycache__" and not os.path.ismount(self._target / here / x)]
            yield from (str(here / x) for x in (*names, *links) if not os.path.ismount(self._target / here / x))

    def _copy(self, name: str) -> None:
        target, partial = self._target / name, self._own / "partial"
        partial.unlink(missing_ok=True)
        shutil.copy(self._source / name, partial, follow_symlinks=False)
        if not partial.is_symlink():
            with partial.open("rb") as file:
                os.fsync(file.fileno())
        partial.replace(target)
        if target.suffix == ".py":  # Python compares only the size and whole seconds
            shutil.rmtree(target.parent / "__pycache__", ignore_errors=True)

    def _set_aside(self, name: str) -> None:
        kept = self._replaced / time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()) / name
        shared_directory(kept.parent)
        shutil.move(self._target / name, kept)
        sys.stderr.write(
            f"warning: the applied project replaces {name}, which a task had written; that is now {kept}\n"
        )

    def _remove_obsolete(self) -> None:
        """Modules that this version lacks stay while a task runs, which may be of the version that has them."""
        try:
            fcntl.flock(self._running, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        record = self._record()
        for name in record["obsolete"]:
            self._remove_unchanged(name, record["files"])
        self._store(record | {"obsolete": []})


def _is_older(record: dict[str, Any], version: Version) -> bool:
    return version.image != record.get("newest") and version.applied < record.get("applied", 0)


def _is_installed(record: dict[str, Any], version: Version) -> bool:
    return record["version"] == version.image and version.applied <= record.get("applied", 0)


def _facts(path: Path) -> list[int]:
    try:
        found = path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return []
    return [found.st_size, found.st_mtime_ns]


def _digest(path: Path) -> str:
    if path.is_symlink():
        return f"link {path.readlink()}"
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        return f"{hashlib.file_digest(file, 'sha256').hexdigest()} {path.stat().st_mode & 0o100}"
