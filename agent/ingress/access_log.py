"""The proxy's access log, a file to which its processes append."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Final

FILE: Final = "access.log"
ROTATED_FILE: Final = "access.log.1"


def open_for_proxy(directory: Path) -> int:
    """Raises OSError."""
    return os.open(directory / FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600)


def rotate(directory: Path, *, bytes_max: int) -> None:
    """Copies a log that has reached its size, and truncates it: the proxy cannot open another file. Blocks. Raises
    OSError."""
    path = directory / FILE
    if not path.exists() or path.stat().st_size < bytes_max:
        return
    with path.open("r+b") as log:
        try:
            with (directory / ROTATED_FILE).open("wb") as copy:
                shutil.copyfileobj(log, copy)
        finally:
            log.truncate(0)
