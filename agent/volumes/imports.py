"""Keeps the state of an import into a volume. A client sends the files in segments, and may resume after any of them.

    importing      exists from the beginning of an import to its end; no replica starts meanwhile
    import/        the files so far; it takes the place of `data` in one step
    import.json    how far the import has come

All are beside `data`. A snapshot has only the first, so after a move the import starts over and replicas still wait.
Every function takes the path of `data`, blocks, and raises OSError or FailedPrecondition.
"""

import json
import os
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import copy_from
from cloudless.agent.volumes.store import IMPORTING, NEW_ROOT_MODE
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import sync_directory, write_private
from cloudless.host.trees import remove_tree

_STAGING, _PROGRESS = "import", "import.json"
_REPLACE: Final = "add --replace to delete them once the import is complete, or name another volume"


@dataclass(frozen=True, slots=True)
class Progress:
    """Records how far an import has come. Positions are the client's names for the ends of segments."""

    inode: int = 0  # of the directory that is filled; 0: none
    position: str = ""  # everything up to it is on the disk
    pending: str = ""  # of a segment that may be partly written


def is_importing(data: Path) -> bool:
    """Returns whether the marker of an unfinished import exists beside the data directory."""
    return (data.parent / IMPORTING).exists()


def is_empty(data: Path) -> bool:
    with os.scandir(data) as entries:
        return next(entries, None) is None


def progress(data: Path) -> Progress:
    """Returns the progress of the current or last import. Completes one that a crash interrupted after its exchange."""
    with copy_from.locked(data):
        return _progress(data)


def begin(data: Path, *, may_replace: bool, in_use: bool) -> None:
    """Begins an import, and discards an unfinished one. `in_use`: a replica may be running or waiting to."""
    with copy_from.locked(data):
        _progress(data)
        _require_replaceable(data, may_replace)
        if in_use and not is_importing(data):
            remedy = "stop its workloads first, with `cloudlessctl compose stop` or `cloudlessctl scale --replicas 0`"
            raise FailedPrecondition("a replica uses the volume", reason="VolumeInUse", remedy=remedy)
        _discard(data)
        write_private(data.parent / IMPORTING, b"")
        staging = data.parent / _STAGING
        staging.mkdir()
        staging.chmod(NEW_ROOT_MODE)
        _save(data, Progress(staging.stat().st_ino))


def open_segment(data: Path, *, previous: str, position: str) -> Path:
    """Marks a segment as pending, and returns the directory to unpack it into. The last one may be sent again."""
    with copy_from.locked(data):
        found = _progress(data)
        is_next = found.position == previous and found.pending in ("", position)
        if not (is_importing(data) and found.inode and (is_next or (found.position, found.pending) == (position, ""))):
            raise _changed()
        _save(data, replace(found, position=previous, pending=position))
        return data.parent / _STAGING


def close_segment(data: Path) -> None:
    """Records the pending segment as complete. Call it once the segment is on the disk."""
    with copy_from.locked(data):
        found = _progress(data)
        _save(data, replace(found, position=found.pending, pending=""))


def finish(data: Path, *, position: str, may_replace: bool) -> None:
    """Puts the imported files in the place of the volume's, in one step. Idempotent."""
    with copy_from.locked(data):
        found = _progress(data)
        if not found.inode or (found.position, found.pending) != (position, ""):
            raise _changed()
        if is_importing(data):
            _require_replaceable(data, may_replace)  # `cp` may have added files meanwhile
            linux.exchange(data.parent / _STAGING, data)
            _progress(data)


def cancel(data: Path) -> None:
    """Discards an unfinished import, so that the volume has what it had before. Idempotent."""
    with copy_from.locked(data):
        _progress(data)
        _discard(data)
        (data.parent / IMPORTING).unlink(missing_ok=True)
        sync_directory(data.parent)


def _progress(data: Path) -> Progress:
    """Reads the progress, and cleans up after an import whose files have already taken their place."""
    path = data.parent / _PROGRESS
    found = Progress(**json.loads(path.read_bytes())) if path.exists() else Progress()
    if is_importing(data) and found.inode == data.stat().st_ino:
        sync_directory(data.parent)  # the exchange, before the replaced files go
        (data.parent / copy_from.LEDGER).unlink(missing_ok=True)
        discard(data.parent / _STAGING)
        (data.parent / IMPORTING).unlink()
        sync_directory(data.parent)
    return found


def _save(data: Path, found: Progress) -> None:
    write_private(data.parent / _PROGRESS, json.dumps(asdict(found)).encode())


def _discard(data: Path) -> None:
    """Deletes an import's progress file and staging directory."""
    (data.parent / _PROGRESS).unlink(missing_ok=True)
    sync_directory(data.parent)
    discard(data.parent / _STAGING)


def discard(directory: Path) -> None:
    """Deletes the directory with all its contents, if it exists."""
    if directory.exists():
        remove_tree(directory)


def _require_replaceable(data: Path, may_replace: bool) -> None:
    """Raises FailedPrecondition if the volume has files and may not be replaced."""
    if not may_replace and not is_empty(data):
        raise FailedPrecondition("the volume already has files", reason="VolumeNotEmpty", remedy=_REPLACE)


def _changed() -> FailedPrecondition:
    """Returns the error for an import whose source changed, or that was taken over or cancelled."""
    return FailedPrecondition(
        "the source has changed, or another command has taken over or cancelled the import",
        reason="ImportChanged",
        remedy="run it again",
    )
