"""Turns failures of the table file into errors that name the cause and the next step."""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cloudless.coordinator.wal.files import NO_SPACE
from cloudless.errors import Corrupt, DeadlineExceeded, DiskFull, Unavailable

REMEDY: Final = (
    "stop this coordinator and replace its `tables` directory with a copy from another, stopped coordinator, or "
    'restore a backup; see "On-disk tables" in docs/cluster.md'
)
_DAMAGE: Final = frozenset({sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB})
_FAILURE: Final = frozenset(
    {sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_BUSY, sqlite3.SQLITE_PERM}
)
_NO_SPACE: Final = frozenset({sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_SHMSIZE})


def damaged(path: Path, cause: object) -> Corrupt:
    return Corrupt(f"the table file {path} is damaged: {cause}", reason="TablesDamaged", remedy=REMEDY)


def behind(path: Path, *, index: int, needed: int) -> Corrupt:
    """Returns the Corrupt error for a table file that ends before the needed log entry."""
    found = f"ends at log entry {index}" if index else "is missing or empty"
    return Corrupt(
        f"the table file {path} {found}, but it must reach entry {needed}, which the log no longer contains",
        reason="TablesBehind",
        remedy=REMEDY,
    )


def no_room(directory: Path, *, needed_bytes: int, free_bytes: int) -> DiskFull:
    return DiskFull(
        f"a copy of the table file needs {needed_bytes >> 20} MiB in {directory}, but {free_bytes >> 20} MiB are free",
        remedy="free space on the coordinator's disk",
    )


def journal_left(path: Path) -> DiskFull:
    return DiskFull(
        f"the table file {path} cannot be replaced: its journal could not be merged into it",
        remedy="free space on the coordinator's disk, and close any other program that has the file open",
    )


@contextmanager
def translated(path: Path) -> Iterator[None]:
    """Raises DiskFull, Corrupt (TablesDamaged), Unavailable (DiskFailed) or DeadlineExceeded in place of the errors of
    SQLite and the system. An error in a statement is a bug, and propagates."""
    try:
        yield
    except OSError as error:
        raise (full(path) if error.errno in NO_SPACE else _failed(path, error)) from error
    except sqlite3.Error as error:
        code = getattr(error, "sqlite_errorcode", 0)
        if code in _NO_SPACE:
            raise full(path) from error
        if code & 0xFF in _DAMAGE or str(error).startswith("Could not decode to UTF-8"):
            raise damaged(path, getattr(error, "sqlite_errorname", "invalid text")) from error
        if code & 0xFF in _FAILURE:
            raise _failed(path, error) from error
        if code == sqlite3.SQLITE_INTERRUPT:
            raise DeadlineExceeded(
                "the query of the on-disk tables was stopped", reason="QueryStopped", remedy="retry, or narrow it"
            ) from error
        raise


def full(path: Path) -> DiskFull:
    return DiskFull(
        f"the table file {path} cannot be written: the disk is full",
        remedy="free space on the coordinator's disk; nothing is lost, and writing resumes automatically",
    )


def _failed(path: Path, error: Exception) -> Unavailable:
    return Unavailable(
        f"the table file {path} cannot be accessed: {error}",
        reason="DiskFailed",
        remedy="check the disk and the file's permissions, then restart the coordinator",
    )
