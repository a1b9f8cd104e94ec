"""Locates the user's caches in `~/.cache/cloudless`, and keeps `cloudlessctl disk --free` from those in use."""

import contextlib
import functools
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path


def root(environment: Mapping[str, str] = os.environ) -> Path:
    return Path(environment.get("XDG_CACHE_HOME") or Path.home() / ".cache", "cloudless")


def cache_directory(name: str, environment: Mapping[str, str] = os.environ) -> Path:
    """Returns the directory of a cache, without creating it. The cache is in use until this process exits."""
    directory = root(environment) / name
    _hold(_lock_file(directory))
    return directory


@contextlib.contextmanager
def exclusively(directory: Path) -> Iterator[None]:
    """Keeps other processes from a cache. Raises OSError, which is BlockingIOError if one of them uses it."""
    if sys.platform == "win32":
        try:
            _lock_file(directory).unlink(missing_ok=True)
        except PermissionError:  # Windows deletes no open file
            raise BlockingIOError from None
        yield
        return
    import fcntl

    with _lock_file(directory).open("ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield


def _lock_file(directory: Path) -> Path:
    return directory.with_name(f".{directory.name}.in-use")


@functools.cache
def _hold(lock_file: Path) -> None:
    with contextlib.suppress(OSError):  # then the cache cannot be written either, which its user reports
        lock_file.parent.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(lock_file, os.O_RDWR | os.O_CREAT, 0o600)
        if sys.platform != "win32":
            import fcntl

            fcntl.flock(descriptor, fcntl.LOCK_SH)
