"""Installs requirements for the base image's Python, and packs them with the code. Equal files give an equal layer."""

import os
import stat
import tarfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from cloudless.airflow_runtime import PROJECT, PROJECT_SOURCE
from cloudless.ctl.commands.workflow.building.base import Interpreter
from cloudless.errors import InvalidArgument

CODE: Final = "/app"
PACKAGES: Final = "/app-packages"
MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64", "arm": "armv7l", "386": "i686"}


def install(requirements: Path, target: Path, python: Interpreter, architecture: str, **building: Any) -> None:
    """Installs the requirements into `target`, for the base image's Python and architecture.

    It takes only wheels from an index, unless `building` has the options that allow more. Raises FailedPrecondition
    (BuildFailed, ToolMissing).
    """
    from cloudless.host.python_packages import installation, interpreter  # slow to import

    machine, library = MACHINES.get(architecture, architecture), "musl" if python.musl else "gnu"
    wanted = interpreter.Interpreter(python.version, machine, library)
    installation.install(requirements, target, wanted, **building)


def write_layer(layer: Path, code: Path, packages: Path | None, *, left_out: frozenset[Path]) -> int:
    """Packs the code and the packages into a layer, and returns the number of code files.

    Raises InvalidArgument for a file that cannot go into an image.
    """

    def is_code(path: Path) -> bool:
        """Returns whether to pack the path: it is not hidden, a cache, a virtual environment or left out."""
        # Hidden files often hold credentials: .env, .git, .aws.
        hidden = path.name.startswith(".") or path.name == "__pycache__" or (path / "pyvenv.cfg").exists()
        return not hidden and path not in left_out

    with tarfile.open(layer, "w", format=tarfile.PAX_FORMAT) as archive:
        count = sum(_add(archive, code, path, CODE) for path in _walk(code, is_code))
        for path in _walk(packages, lambda _: True) if packages else ():
            _add(archive, packages or code, path, PACKAGES)
    return count


def write_project_layer(layer: Path, staged: Path, links: Mapping[str, str]) -> None:
    """Packs a staged Airflow project into a layer, writable by all: its tasks write there, as the base image's user."""
    project = staged / PROJECT[1:]
    with tarfile.open(layer, "w", format=tarfile.PAX_FORMAT) as archive:
        for path in _walk(staged / CODE[1:], lambda _: True):
            _add(archive, staged / CODE[1:], path, CODE)
        for path in _walk(project, lambda _: True):
            _add(archive, project, path, PROJECT_SOURCE, writable=True)
            first = archive.getmembers()[-1]
            second = tarfile.TarInfo(PROJECT[1:] + first.name.removeprefix(PROJECT_SOURCE[1:]))
            second.mode, second.type = first.mode, first.type
            if first.isfile():
                second.type, second.linkname = tarfile.LNKTYPE, first.name
            archive.addfile(second)
        for link, name in sorted(links.items()):
            entry = tarfile.TarInfo(link[1:])
            entry.mode, entry.type, entry.linkname = 0o777, tarfile.SYMTYPE, f"{PROJECT}/{name}".rstrip("/")
            archive.addfile(entry)


def write_packages_layer(layer: Path, packages: Path) -> None:
    """Writes an uncompressed tar layer with all files of the packages directory."""
    with tarfile.open(layer, "w", format=tarfile.PAX_FORMAT) as archive:
        for path in _walk(packages, lambda _: True):
            _add(archive, packages, path, PACKAGES)


def _walk(path: Path, wanted: Callable[[Path], bool]) -> Iterator[Path]:
    """Yields the path and its wanted descendants in sorted order, without following symlinks."""
    yield path
    if path.is_dir() and not path.is_symlink():
        for child in filter(wanted, sorted(path.iterdir(), key=lambda entry: entry.name)):
            yield from _walk(child, wanted)


def _add(archive: tarfile.TarFile, root: Path, path: Path, inside: str, *, writable: bool = False) -> bool:
    """Adds an entry without its times, owners or umask. Returns whether it is a file."""
    found, entry = path.lstat(), tarfile.TarInfo((Path(inside[1:]) / path.relative_to(root)).as_posix())
    entry.mode = 0o644 if stat.S_ISREG(found.st_mode) and not found.st_mode & stat.S_IXUSR else 0o755
    if writable:
        entry.mode |= 0o022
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
