"""Finds the stand-ins that git leaves for content that it has not fetched: LFS pointers and empty submodules."""

from __future__ import annotations

import re
import stat
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.workstation import Workstation
from cloudless.wording import listed

REASON: Final = "ContentNotFetched"

# docs/spec.md of git-lfs: the version comes first, the other keys are sorted, and all has less than 1024 bytes.
_POINTER: Final = re.compile(
    rb"version https://(git-lfs|hawser)\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:[0-9a-f]{64}\r?\nsize \d+\s*"
)
_POINTER_BYTES: Final = range(120, 1024)
_SUBMODULE_PATH: Final = re.compile(r"^[ \t]*path[ \t]*=(.*)$", re.MULTILINE | re.IGNORECASE)
_SAMPLE_FILES: Final = 2_000  # unless a .gitattributes names LFS
_FILES_MAX: Final = 400_000


def check(project: Project, path: Path, at: At, *, is_needed: bool) -> frozenset[Path]:
    """Returns the stand-ins at or below `path`. They are a problem if the service `is_needed` to see all of it, and
    else a warning: a build context or a whole repository has much that no service reads."""
    if (workstation := project.workstation) is None:
        return frozenset()
    pointers, submodules = sorted(_pointers(workstation, path)), sorted(_empty_submodules(workstation, path))
    for found, what, command in (
        (pointers, "Git LFS pointers stand in for the content of", "git lfs pull"),
        (submodules, "git has not fetched the submodule", "git submodule update --init --recursive"),
    ):
        if found:
            message = f"{what} {listed([project.shown(entry) for entry in found], 3)}"
            if is_needed:
                project.translation.report(at, "", message, workstation.how_to_fetch(command))
            else:
                project.translation.warn(at, "", message, workstation.how_to_fetch(command), reason=REASON)
    return frozenset(pointers + submodules)


def _pointers(workstation: Workstation, path: Path) -> Iterator[Path]:
    """Yields the files at or below a path that are Git LFS pointers."""
    with suppress(OSError):  # whoever needs the files reports it
        if (top := workstation.status(path)) is None:
            return
        entries = workstation.files_below(path) if stat.S_ISDIR(top.st_mode) else iter([(path, top)])
        uses_lfs = any(_names_lfs(workstation, directory / ".gitattributes") for directory in (path, *path.parents))
        for number, (entry, status) in enumerate(islice(entries, _FILES_MAX), 1):
            if status and status.st_size in _POINTER_BYTES and _POINTER.fullmatch(_read(workstation, entry)):
                yield entry
            uses_lfs = uses_lfs or (entry.name == ".gitattributes" and _names_lfs(workstation, entry))
            if number >= _SAMPLE_FILES and not uses_lfs:
                return


def _names_lfs(workstation: Workstation, attributes: Path) -> bool:
    """Returns whether a `.gitattributes` file uses the LFS filter."""
    return b"filter=lfs" in _read(workstation, attributes)


def _empty_submodules(workstation: Workstation, path: Path) -> Iterator[Path]:
    """Yields the declared submodules above or below the path that exist but have no files."""
    known = {
        *workstation.submodules,
        *(module for top in (path, *path.parents) for module in _declared(workstation, top)),
    }
    known |= {nested for module in known for nested in _declared(workstation, module)}
    for module in known:
        if module.is_relative_to(path) or path.is_relative_to(module):
            with suppress(OSError):
                if workstation.status(module) is not None and next(workstation.files_below(module), None) is None:
                    yield module


def _declared(workstation: Workstation, top: Path) -> list[Path]:
    """Returns the submodules that a directory's .gitmodules declares."""
    text = _read(workstation, top / ".gitmodules").decode(errors="replace")
    return [top / name.strip().strip('"') for name in _SUBMODULE_PATH.findall(text)]


def _read(workstation: Workstation, path: Path) -> bytes:
    """Returns a file's content, or b"" if it is no file or cannot be read."""
    try:
        return workstation.read(path) if workstation.is_file(path) else b""
    except OSError:
        return b""
