"""Keeps the project's directory in the workspace at its newest version, and leaves the files of tasks."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, TextIO

_OWN = ".cloudless"
_VERSIONS_MAX = 1000


def shared_directory(path: Path) -> Path:
    """Creates the directory and its parents, writable by all, because tasks may run as different users."""
    if not path.is_dir():
        shared_directory(path.parent)
        with contextlib.suppress(FileExistsError):
            path.mkdir()
            path.chmod(0o777)
    return path


def shared_file(path: Path) -> TextIO:
    """Opens the file for appending, and makes it writable by all."""
    file = path.open("a", encoding="utf-8")
    with contextlib.suppress(PermissionError):
        path.chmod(0o666)
    return file


class Version(NamedTuple):
    """Identifies the version of the project in a task's image."""

    image: str
    applied_ms: int = 0  # orders the versions of a project, also after a return to earlier files
    is_whole: bool = True  # False: single DAG files, which share the directory with others


class ProjectFiles:
    """Installs a project's files from the image into the workspace. `source` is the project in the image. The record
    has each installed file's digest, size and time.

    As on one machine, the directory has the files that were applied last, and a task of an older version changes none.
    """

    def __init__(self, source: Path, target: Path, replaced: Path) -> None:
        self._source, self._target, self._replaced = source, target, replaced
        self._own = shared_directory(target / _OWN)
        self._loading, self._running = shared_file(self._own / "loading"), shared_file(self._own / "running")

    def install(self, version: Version) -> bool:
        """Brings the directory up to this version, and returns whether it has a newer one. No task changes it until
        `loaded`. Raises OSError."""
        fcntl.flock(self._loading, fcntl.LOCK_SH)
        while self._is_outdated(self._record(), version):
            fcntl.flock(self._loading, fcntl.LOCK_EX)
            if self._is_outdated(record := self._record(), version):
                self._update(record, version)
            fcntl.flock(self._loading, fcntl.LOCK_SH)  # not atomic, hence the loop
        record = self._record()
        if record["obsolete"] and record["version"] == version.image:
            self._remove_obsolete()
        fcntl.flock(self._running, fcntl.LOCK_SH)
        return _is_older(record, version)

    def loaded(self) -> None:
        """Releases the lock that keeps other tasks from changing the directory."""
        fcntl.flock(self._loading, fcntl.LOCK_UN)

    def close(self) -> None:
        """Releases both locks, as the end of the process also does."""
        self._loading.close()
        self._running.close()

    def _is_outdated(self, record: dict[str, Any], version: Version) -> bool:
        """Returns whether the workspace's project files need an update from this version."""
        if _is_older(record, version):
            return not version.is_whole and any(name not in record["files"] for name in self._shipped())
        return bool(record["version"] != version.image or version.applied_ms > record.get("applied", 0))

    def _record(self) -> dict[str, Any]:
        """Reads the JSON record of the installed version and files, or returns an empty one."""
        try:
            return dict(json.loads((self._own / "files-1.json").read_bytes()))
        except FileNotFoundError:
            return {"version": None, "seen": [], "files": {}, "obsolete": []}

    def _store(self, record: dict[str, object]) -> None:
        """Writes the record of the installed files atomically."""
        (partial := self._own / "partial.json").unlink(missing_ok=True)
        with partial.open("w", encoding="utf-8") as file:
            json.dump(record, file)
            file.flush()
            os.fsync(file.fileno())
        partial.replace(self._own / "files-1.json")

    def _update(self, record: dict[str, Any], version: Version) -> None:
        """Installs a version's changed files, removes withdrawn ones, and updates the record."""
        files, shipped = record["files"], list(self._shipped())
        if is_older := _is_older(record, version):  # of single files, which those of another DAG had displaced
            shipped = [name for name in shipped if name not in files]
        else:
            # The images of release 0.3 read `seen`, and drop `newest` and `applied`.
            seen = list(dict.fromkeys([*record["seen"], version.image]))[-_VERSIONS_MAX:]
            applied_ms = max(version.applied_ms, record.get("applied", 0))
            record |= {"version": version.image, "seen": seen, "newest": version.image, "applied": applied_ms}
            record["obsolete"] = sorted(files.keys() - shipped)
        digests = {name: _digest(self._source / name) for name in shipped}
        changed = [name for name in shipped if files.get(name, [""])[0] != digests[name]]
        # A task that lists a directory must not find a withdrawn file. Modules stay for the tasks that still run.
        withdrawn = [
            name for name in record["obsolete"] if version.is_whole and not is_older and not name.endswith(".py")
        ]
        # After an interruption, these may be of either version.
        files |= {name: ["", *files.get(name, [""])[1:]] for name in (*changed, *withdrawn)}
        self._store(record | {"version": None})
        for name in withdrawn:
            self._remove_unchanged(name, files)
        record["obsolete"] = sorted(set(record["obsolete"]) - set(withdrawn))
        self._make_directories()
        for name in changed:
            files[name] = [digests[name], *self._install_file(name, digests[name], files[name][1:], version)]
        self._store(record)

    def _install_file(self, name: str, digest: str, installed: list[int], version: Version) -> list[int]:
        """Copies a file from the image unless a task has written it since the apply. Returns the copy's size and time,
        or nothing if it was not copied. `installed` has those of the previous one."""
        target = self._target / name
        if (found := _size_and_mtime(target)) and found != installed and _digest(target) != digest:
            # The files are copied when the version's first task starts, which may be long after the apply.
            if found[1] > version.applied_ms * 10**6 > 0 and target.is_file() and target.suffix != ".py":
                sys.stderr.write(f"note: {name} stays, because it was written after the project was applied\n")
                return []
            self._set_aside(name)
        self._copy(name)
        return _size_and_mtime(target)

    def _remove_unchanged(self, name: str, files: dict[str, list[Any]]) -> None:
        """Deletes an installed file and its record, unless it was modified after its installation."""
        if files[name][1:] == (found := _size_and_mtime(self._target / name)):
            if found:
                (self._target / name).unlink()
            del files[name]

    def _walk(self) -> Iterator[tuple[Path, list[str]]]:
        """Yields each directory with its files. A task's own volume in the project gets none."""
        for directory, inner, names in os.walk(self._source):
            here = Path(directory).relative_to(self._source)
            links = [name for name in inner if os.path.islink(os.path.join(directory, name))]
            inner[:] = [
                name for name in inner if name != "__pycache__" and not os.path.ismount(self._target / here / name)
            ]
            yield here, [name for name in (*names, *links) if not os.path.ismount(self._target / here / name)]

    def _shipped(self) -> Iterator[str]:
        """Walks the project's directory in the image, and yields the relative path of each file."""
        return (str(directory / name) for directory, names in self._walk() for name in names)

    def _make_directories(self) -> None:
        """Creates the project's directories in the workspace, setting aside any file in their way."""
        for directory, _ in self._walk():
            if os.path.lexists(target := self._target / directory) and not target.is_dir():
                self._set_aside(str(directory))
            shared_directory(target)

    def _copy(self, name: str) -> None:
        """Atomically copies one project file into the workspace; for a `.py`, deletes the `__pycache__`."""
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
        """Moves a file that a task has written to the directory of replaced files, with a warning."""
        kept = self._replaced / time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()) / name
        shared_directory(kept.parent)
        shutil.move(self._target / name, kept)
        sys.stderr.write(
            f"warning: the applied project replaces {name}, which a task had written; that is now {kept}\n"
        )

    def _remove_obsolete(self) -> None:
        """Deletes the files that this version lacks, unless a task runs, which may be of the version that has them."""
        try:
            fcntl.flock(self._running, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        record = self._record()
        for name in record["obsolete"]:
            self._remove_unchanged(name, record["files"])
        self._store(record | {"obsolete": []})


def _is_older(record: dict[str, Any], version: Version) -> bool:
    """Returns whether this version is another image that was applied before the recorded one."""
    return bool(version.image != record.get("newest") and version.applied_ms < record.get("applied", 0))


def _size_and_mtime(path: Path) -> list[int]:
    """Returns [size, mtime in nanoseconds] without following a link, or [] if the path is missing."""
    try:
        found = path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return []
    return [found.st_size, found.st_mtime_ns]


def _digest(path: Path) -> str:
    """Returns a file's SHA-256 and executable bit, a link's target, or "" for anything else."""
    if path.is_symlink():
        return f"link {path.readlink()}"
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        return f"{hashlib.file_digest(file, 'sha256').hexdigest()} {path.stat().st_mode & 0o100}"
