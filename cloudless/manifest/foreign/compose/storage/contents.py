"""Decides whether a mounted local path holds data or settings. Only settings lose every file that leaves their source.

A path is settings only if the user says so, with `:ro` or in `x-cloudless`. Every other directory gets the user's
edits, whatever its name or size. One that a program has written is imported first, as the Volume then records.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from cloudless.core.containers.copied_files import copied_files
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.labels import COMPOSE_CONTENT
from cloudless.host import portable
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.storage import uploads
from cloudless.manifest.local_work import Holds

EXAMINED_MAX: Final = 2_000  # entries of a directory
DECIDED: Final = (Holds.DATA, Holds.MERGED, Holds.SETTINGS)

_DATABASE: Final = re.compile(r"\.(db|sqlite3?|duckdb|rdb|aof|wt)$|^(PG_VERSION|ibdata1)$")


@dataclass(frozen=True, slots=True)
class Content:
    """Holds the contents of a local path. `files` is None if config maps and secrets cannot hold them."""

    files: list[uploads.File] | None = field(default_factory=list)
    skipped: list[Path] = field(default_factory=list)
    sign: str = ""  # why it looks like data; empty: it does not
    is_unreadable: bool = False
    unfetched: frozenset[Path] = frozenset()


UNREADABLE: Final = Content(None, sign="you cannot read it", is_unreadable=True)


def is_denied(error: OSError) -> bool:
    """Returns whether the file system denied access. A workstation without files raises errors that name no file."""
    return isinstance(error, PermissionError) and error.filename is not None


def content_of(project: Project, path: Path, status: os.stat_result | None) -> Content:
    """Reads a local file or directory: its files if they fit an upload, and any sign of data. Raises OSError."""
    assert project.workstation is not None
    is_directory = status is not None and stat.S_ISDIR(status.st_mode)
    below = project.workstation.files_below(path) if is_directory else [(path, status)] if status else []
    entries, skipped = list[tuple[Path, os.stat_result]](), []
    for entry, own in islice(below, EXAMINED_MAX + 1):
        if own is None or not entry.name.isprintable() or entry.name.startswith(".."):
            skipped.append(entry)
        else:
            entries.append((entry, own))
    size_bytes = sum(own.st_size for _, own in entries)
    content = Content(None, skipped, _sign(project, [(path, status), *entries]) if status else "")
    is_partial = len(entries) + len(skipped) > EXAMINED_MAX
    if is_partial or len(entries) > uploads.FILES_MAX or size_bytes > uploads.BYTES_MAX:
        return content
    base, read = (path, project.workstation.read_entry) if is_directory else (path.parent, project.workstation.read)
    files = [
        uploads.local_file(entry.relative_to(base).as_posix(), read(entry), portable.mode_of(own))
        for entry, own in entries
    ]
    return replace(content, files=files if uploads.fits(files) else None)


def _sign(project: Project, entries: list[tuple[Path, os.stat_result]]) -> str:
    """Returns what shows that a program has written the entries, or ""."""
    if database := next((path.name for path, _ in entries if _DATABASE.search(path.name)), ""):
        return f"it has {database[:60]}"
    if other := [status.st_uid for _, status in entries if is_foreign(project, status)]:
        return f"user {other[0]} owns files in it"
    return ""


def is_foreign(project: Project, status: os.stat_result) -> bool:
    """Returns whether a file belongs to another user than the project's directory does."""
    assert project.workstation is not None
    try:
        home = project.workstation.status(project.directory)
    except OSError:
        return False
    return home is not None and status.st_uid != home.st_uid


def decide(project: Project, path: Path, content: Content, *, volume: str, is_file: bool, is_written: bool) -> Holds:
    """Decides whether a local path that is in the Volume `volume` holds data or settings, or is merged."""
    assert project.workstation is not None
    if path in project.stated:
        return Holds(project.stated[path])
    known, settings = recorded(project, volume), project.workstation.settings
    if known == Holds.DATA or (content.is_unreadable and known not in DECIDED):
        return Holds.DATA
    if not is_written:
        return Holds.SETTINGS
    if known in DECIDED:  # release 0.2 recorded its guesses as settings
        return Holds.MERGED
    is_older = known == Holds.UNRECORDED  # its workloads keep what earlier applies gave them, and so do not restart
    is_code = project.directory.is_relative_to(path)
    is_imported = settings.import_data and known is None and not is_code
    if content.files is None:
        return Holds.DATA if content.sign or is_file or is_older or is_imported else Holds.MERGED
    if project.workstation.volume_content is None or is_file:
        return Holds.UNRECORDED
    if not content.files:
        return Holds.NOTHING
    if is_imported or (content.sign and settings.app and not is_older):
        return Holds.DATA
    return Holds.UNRECORDED if content.sign else Holds.MERGED


def recorded(project: Project, volume: str) -> str | None:
    """Returns what the Volume is recorded to hold, or None if it does not exist or the fabric cannot be asked."""
    ask = project.workstation and project.workstation.volume_content
    return ask(volume) if ask else None


def is_deployed_as(project: Project, volume: str, holds: Holds) -> bool:
    """Returns whether the Volume exists, and is recorded to hold this."""
    found = (record.metadata for record in _deployed(project, "Volume") if record.metadata.name == volume)
    return any(metadata.annotations.get(COMPOSE_CONTENT, "") == holds for metadata in found)


def deleted_files(project: Project, path: Path, content: Content, *, volume: str) -> set[str] | None:
    """Returns the files that the node may delete; None if the workload needs no such list. Only an app gets new
    entries, because its previous revision has those files."""
    from cloudless.api.v1.convert import from_proto

    workloads = (record.spec for record in _deployed(project, "Workload"))
    users = (spec for spec in workloads if any(mounted.persistent.name == volume for mounted in spec.volumes))
    copies = [copy for spec in users for copy in copied_files(from_proto(spec, WorkloadSpec)) if copy.volume == volume]
    present = {file.path for file in content.files or ()}
    deleted = {name for copy in copies for name in copy.deleted} - present
    missing = {name for copy in copies for name in copy.paths} - present
    if project.app and not content.unfetched and project.workstation and project.workstation.deleted_in_git:
        deleted.update(project.workstation.deleted_in_git(path, missing))
    # Without files, the list tells the node that the others have left the source.
    return deleted if deleted or (copies and not present) else None


def _deployed(project: Project, kind: str) -> Sequence[Any]:
    """Returns the deployed resources of a kind, or () if the fabric cannot be asked."""
    ask = project.workstation and project.workstation.deployed
    return ask(kind) if ask else ()
