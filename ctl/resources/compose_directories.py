"""Finds the files of the Compose projects in a directory, as `docker compose` does when it runs there."""

import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from cloudless.ctl.app import App

_NATIVE: Final = re.compile(rb"""apiVersion["']?: *["']?cloudless\.dev/""")
_APPLICABLE: Final = re.compile(rb"^(kind|services):", re.MULTILINE)
_SNIFFED_BYTES: Final = 2**20
_NAMED_MAX: Final = 5


def nearest_project(environment: Mapping[str, str], directory: Path) -> list[str]:
    """Returns the files of the project in an absolute directory, or else in the nearest parent that has one."""
    directory = Path(os.path.normpath(directory))
    found = (_project_files(environment, home) for home in (directory, *directory.parents))
    return listed_files(environment) or [os.path.relpath(file) for file in next(filter(None, found), [])]


def listed_files(environment: Mapping[str, str]) -> list[str]:
    """Returns the Compose files that the environment lists for the working directory."""
    from cloudless.manifest import compose_discovery

    return compose_discovery.listed_files(environment, Path())


def divide(app: App, directory: Path, entries: list[Path]) -> tuple[dict[Path, list[Path]], list[Path]]:
    """Returns the files of each project among a directory's sorted `entries`, and the other entries that are to be
    read.

    A project's other YAML files configure its programs, so only native manifests among them are read.
    """
    from cloudless.manifest.compose_files import DEFAULT_NAMES

    projects: dict[Path, list[Path]] = {}
    homes = {entry.parent for entry in entries if entry.name in (*DEFAULT_NAMES, ".env")}
    for home in sorted(homes):
        if projects.keys().isdisjoint(home.parents):
            files = _project_files(app.environment if home == directory else {}, home)
            projects |= {home: files} if files else {}
    used = {file for files in projects.values() for file in files}
    others, skipped = [], []
    for entry in entries:
        if projects.keys().isdisjoint(entry.parents):
            others.append(entry)
        elif entry not in used and entry.suffix in (".yaml", ".yml", ".json"):
            start = _start(entry)
            others += [entry] if _NATIVE.search(start) else []
            skipped += [str(entry)] if _APPLICABLE.search(start) and not _NATIVE.search(start) else []
    if skipped:
        names = ", ".join(skipped[:_NAMED_MAX]) + (" and more" if skipped[_NAMED_MAX:] else "")
        app.note(
            f"note: beside a Compose project, these files are read only if it includes them or -f names them: {names}"
        )
    return projects, others


def note_overrides(app: App, files: Sequence[str]) -> None:
    """Prints a note if a single -f FILE has an override file beside it, which, as in Compose, is not read."""
    from cloudless.manifest.compose_discovery import first_file
    from cloudless.manifest.compose_files import DEFAULT_NAMES, OVERRIDE_NAMES

    path = Path(files[0])
    if len(files) == 1 and path.name in DEFAULT_NAMES and (override := first_file(path.parent, OVERRIDE_NAMES)):
        app.note(f"note: as in Compose, -f FILE does not read {override[0]}; to merge it, use -f {path.parent}")


def _project_files(environment: Mapping[str, str], home: Path) -> list[Path]:
    from cloudless.manifest.compose_discovery import project_files

    return project_files(environment, home, _start(home / ".env"))


def _start(path: Path) -> bytes:
    """Returns the first MiB of a file; empty if it cannot be read."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(_SNIFFED_BYTES)
    return b""
