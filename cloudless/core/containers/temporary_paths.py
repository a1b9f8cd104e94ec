"""Names the directories of a container whose files a program must be able to do without (FHS 3.0)."""

from __future__ import annotations

import posixpath
from typing import Final

_TEMPORARY: Final = ("/tmp", "/run", "/var/tmp", "/var/run", "/var/lock", "/var/cache")  # noqa: S108


def is_temporary(path: str) -> bool:
    """Returns whether the absolute path is in a directory for temporary files or caches."""
    within = posixpath.normpath(path) + "/"
    return "/__pycache__/" in within or any(within.startswith(f"{directory}/") for directory in _TEMPORARY)
