"""Gives containers under test CPU time even on a busy machine."""

from __future__ import annotations

import contextlib
from pathlib import Path

_ROOT = Path("/sys/fs/cgroup")


def favour(cgroup: str) -> None:
    """Lets what is in a cgroup (below the root, of whatever hierarchy), and in those right below it, have all of the
    processor that its quota allows."""
    for parent in (each / cgroup for each in (_ROOT, *_ROOT.iterdir()) if (each / cgroup).is_dir()):
        above = [path for path in parent.parents if path.is_relative_to(_ROOT)]
        for directory in (*above, parent, *(entry for entry in parent.iterdir() if entry.is_dir())):
            for file, most in (("cpu.weight", "10000"), ("cpu.shares", "262144")):
                if directory.name != "cpu" and (directory / file).exists():  # a hierarchy's root has no share
                    with contextlib.suppress(OSError):  # a container that has just ended
                        (directory / file).write_text(most)
