"""Writes files atomically and durably. Files that hold secrets are readable only by their owner."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from cloudless.host import portable

PRIVATE_FILE = 0o600
PRIVATE_DIRECTORY = 0o700
_REPLACE_ATTEMPTS, _REPLACE_PAUSE_S = 50, 0.02
_SYNCS_AT_ONCE = 8  # a disk serves them with one flush


def sync_directory(directory: Path) -> None:
    """Makes the directory's entries durable."""
    if portable.POSIX:  # Windows cannot open a directory
        _sync(directory, os.O_DIRECTORY)


def sync_all(paths: Iterable[str | Path]) -> None:
    """Makes those of the files and directories durable that exist and can be opened. Raises OSError."""

    def sync(path: str | Path) -> None:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            if not os.path.islink(path):
                _sync(Path(path))

    if len(listed := list(paths)) < _SYNCS_AT_ONCE:
        for path in listed:
            sync(path)
        return
    from concurrent.futures import ThreadPoolExecutor

    with ThreadPoolExecutor(_SYNCS_AT_ONCE) as threads:
        list(threads.map(sync, listed))


def put_in_place(complete: Path, path: Path) -> None:
    """Atomically and durably renames a file, or a directory of files, to `path`. Even after a power cut, `path` is
    either complete or absent. Raises OSError."""
    if complete.is_dir():
        for inside in complete.iterdir():
            _sync(inside)
    _sync(complete)
    _replace(complete, path)
    sync_directory(path.parent)


def link_or_copy(source: Path, target: Path) -> None:
    """Makes a hard link, or a copy where that is denied, as on Android. Raises OSError."""
    try:
        os.link(source, target)
    except PermissionError:
        import shutil

        shutil.copy2(source, target)


def _sync(path: Path, flags: int = 0) -> None:
    """Opens and fsyncs a file or directory; a directory is skipped on systems other than POSIX."""
    if portable.POSIX or path.is_file():
        with opened(path, flags if portable.POSIX else os.O_RDWR) as descriptor:
            os.fsync(descriptor)


def _replace(source: Path, target: Path) -> None:
    """Renames `source` over `target`. Retries on Windows, which refuses while a reader has the target open."""
    for _ in range(0 if portable.POSIX else _REPLACE_ATTEMPTS):
        with contextlib.suppress(PermissionError):
            os.replace(source, target)
            return
        time.sleep(_REPLACE_PAUSE_S)
    os.replace(source, target)


@contextlib.contextmanager
def temporary_file(data: bytes) -> Iterator[str]:
    """Yields the path of a private file with `data`, for a library that accepts only a path. The file is closed, as
    Windows requires."""
    import tempfile

    descriptor, path = tempfile.mkstemp(prefix="cloudless-")
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
        yield path
    finally:
        os.unlink(path)


@contextlib.contextmanager
def opened(path: Path, flags: int = os.O_RDONLY) -> Iterator[int]:
    """Opens the path, and yields a descriptor that is closed when the block ends. Raises OSError."""
    descriptor = os.open(path, flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def make_private_directory(directory: Path) -> None:
    """Makes the directory, mode 0700, and its parents; an existing one keeps its mode."""
    directory.parent.mkdir(parents=True, exist_ok=True)
    directory.mkdir(mode=PRIVATE_DIRECTORY, exist_ok=True)


def write_private(path: Path, data: bytes) -> None:
    """Replaces the file's content atomically: a reader, or a crash, sees the old or the new bytes, never a part. The
    file has mode 0600 from its first byte on and is durable on return. Raises OSError."""
    write_atomic(path, data, durable=True)


def write_atomic(
    path: Path, data: bytes, *, mode: int = PRIVATE_FILE, durable: bool = False, owner: tuple[int, int] | None = None
) -> None:
    """Replaces the file's content, so that a reader sees the old or the new bytes. Follows no link at `path`. Unless
    `durable`, a power cut may leave the file empty. `owner` has a user id and a group id. Raises OSError."""
    temporary = path.with_name(f".{path.name}.{os.urandom(8).hex()}")
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL  # fails for a link
    try:
        descriptor = os.open(temporary, flags, PRIVATE_FILE)
    except OSError as error:
        error.filename = str(path)  # report the caller's path, not the temporary one
        raise
    try:
        with open(descriptor, "wb", buffering=0) as file:
            left = memoryview(data)
            while left:
                left = left[file.write(left) :]
            if mode != PRIVATE_FILE:
                portable.set_mode(descriptor, mode)
            if owner is not None:
                os.fchown(descriptor, *owner)
            if durable:
                os.fsync(descriptor)
        _replace(temporary, path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    if durable:
        sync_directory(path.parent)
