"""Names the directories of a container whose files a program must be able to do without (FHS 3.0)."""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Final

_TEMPORARY: Final = ("/tmp", "/run", "/var/tmp", "/var/run", "/var/lock", "/var/cache")  # noqa: S108


def is_temporary(path: str) -> bool:
    """Returns whether the absolute path is in a directory for temporary files or caches."""
    pure = PurePosixPath(path)
    return "__pycache__" in pure.parts or any(map(pure.is_relative_to, _TEMPORARY))
