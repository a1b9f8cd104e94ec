"""The directories in which `map` keeps, on the user's machine, what has no place among the results."""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path
from typing import Final

FAILED: Final = "failed"
_FAILED_KEPT_S: Final = 30 * 86_400


def directory_of(name: str) -> Path:
    """Returns the directory of a batch, which need not exist."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state", "cloudless", "map", name)


def remove_old_failures() -> None:
    for each in directory_of("").glob(f"*/{FAILED}"):
        if time.time() - each.stat().st_mtime > _FAILED_KEPT_S:
            shutil.rmtree(each, ignore_errors=True)
