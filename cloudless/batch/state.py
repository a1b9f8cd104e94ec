"""Manages the directories in which `map` keeps, on the user's machine, what has no place among the results."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

STATE: Final = ".cloudless-map"  # in a results directory
FAILED: Final = "failed"
OUTPUTS: Final = "outputs"  # of merged items, laid out as a directory of results
INBOXES: Final = "received"
_LOCKS: Final = "locks"
_KEPT_S: Final = 30 * 86_400


def directory_of(name: str) -> Path:
    """Returns the directory of a batch, which need not exist."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state", "cloudless", "map", name)


def inbox_of(name: str, journal_directory: Path | None) -> Path:
    """Returns the directory for a batch's direct results, on the disk of the results if that is known. It removes those
    of batches whose runs have expired."""
    inboxes = (journal_directory or directory_of("")) / INBOXES
    _remove_old(inboxes.glob("*"))
    return inboxes / name


@contextlib.contextmanager
def exclusively(name: str, *, on_wait: Callable[[], None]) -> Iterator[None]:
    """Waits until no other command on this machine has entered with this name. If the directory is not writable, it
    enters at once."""
    import filelock  # it is slow to import, and a batch with a journal locks that

    directory = directory_of(_LOCKS)
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            _remove_old(directory.glob("*"))
            lock = filelock.FileLock(directory / name)
            try:
                stack.enter_context(lock.acquire(timeout=0))
            except filelock.Timeout:
                on_wait()
                stack.enter_context(lock)
        yield


def remove_old_records() -> None:
    """Deletes the old files of failed items and outputs of merged ones, in the state directories of all batches."""
    for name in (FAILED, OUTPUTS):
        _remove_old(directory_of("").glob(f"*/{name}"))


def _remove_old(paths: Iterable[Path]) -> None:
    """Deletes those of the paths that were last modified over 30 days ago."""
    for path in paths:
        with contextlib.suppress(FileNotFoundError):  # another batch may remove it too
            if time.time() - path.stat().st_mtime <= _KEPT_S:
                continue
            if path.is_dir():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink()
