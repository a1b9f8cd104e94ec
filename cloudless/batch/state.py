"""The directories in which `map` keeps, on the user's machine, what has no place among the results."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

FAILED: Final = "failed"
INBOXES: Final = "received"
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


def remove_old_failures() -> None:
    _remove_old(directory_of("").glob(f"*/{FAILED}"))


def _remove_old(directories: Iterable[Path]) -> None:
    for each in directories:
        with contextlib.suppress(FileNotFoundError):  # another batch may remove it too
            if time.time() - each.stat().st_mtime > _KEPT_S:
                shutil.rmtree(each, ignore_errors=True)
