"""Asks the user's git what became of files that a mounted directory no longer has."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Collection
from pathlib import Path
from typing import Final

_TIMEOUT_S: Final = 20.0


def deleted_in_git(directory: Path, missing: Collection[str]) -> frozenset[str]:
    """Returns those of the paths, which are relative to `directory`, that git has tracked and the user has deleted.

    That excludes a file that this clone has never had, one that is now ignored, one outside a sparse checkout, and one
    in a directory that is empty although git expects files in it, as the mount point of a disk is."""
    missing = {name for name in missing if not os.path.lexists(directory / name) or os.path.isdir(directory / name)}
    if not missing:
        return frozenset()
    try:
        flags = _index(directory)
        deleted = {name for name in missing if flags.get(name) == "H" and _has_files((directory / name).parent)}
        if unlisted := missing - flags.keys():
            history = _git(directory, "log", "--format=", "--name-only", "--no-renames", "--relative", "-z", "--", ".")
            unlisted &= set(history)
        if unlisted:
            unlisted -= set(_git(directory, "check-ignore", "--stdin", "-z", names=unlisted))
        return frozenset(deleted | unlisted)
    except (OSError, subprocess.SubprocessError):  # there is no git, or no repository
        return frozenset()


def outside_checkout(directory: Path) -> frozenset[str]:
    """Returns the files below `directory` that git tracks, and that a sparse checkout leaves out."""
    try:
        return frozenset(name for name, flag in _index(directory).items() if flag == "S")
    except (OSError, subprocess.SubprocessError):
        return frozenset()


def _index(directory: Path) -> dict[str, str]:
    """Returns the status flag that `git ls-files -t` reports for each tracked path."""
    return {entry[2:]: entry[0] for entry in _git(directory, "ls-files", "-t", "-z", "--", ".")}


def _has_files(directory: Path) -> bool:
    return any(files for _, _, files in os.walk(directory))


def _git(directory: Path, *words: str, names: Collection[str] = ()) -> list[str]:
    """Runs git, and takes and returns paths that are relative to `directory`. Git removes a directory with its last
    file, so this runs in the nearest one that exists."""
    home = next(path for path in (directory, *directory.parents) if path.is_dir())
    prefix = "" if home == directory else f"{directory.relative_to(home).as_posix()}/"
    given = b"".join(os.fsencode(f"./{prefix}{name}") + b"\0" for name in names)
    command = ["git", "-c", "core.fsmonitor=false", "-c", "log.showSignature=false", "-C", str(home), *words]
    done = subprocess.run(command, input=given, capture_output=True, timeout=_TIMEOUT_S, check=False)
    if done.returncode > 1:  # check-ignore exits with 1 if it finds nothing
        done.check_returncode()
    found = []
    for entry in os.fsdecode(done.stdout).split("\0"):
        flag, path = (entry[:2], entry[2:]) if words[0] == "ls-files" else ("", entry.removeprefix("./"))
        if path and path.startswith(prefix):
            found.append(flag + path.removeprefix(prefix))
    return found
