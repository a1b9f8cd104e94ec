"""Gives containers under test CPU time even on a busy machine."""

from __future__ import annotations

import contextlib
from pathlib import Path

_ROOT = Path("/sys/fs/cgroup")


def favour(cgroup: str) -> None:
    """Gives a cgroup and its direct children as much CPU time as their quota allows. The path is relative to the root
    of any hierarchy."""
    for parent in (each / cgroup for each in (_ROOT, *_ROOT.iterdir()) if (each / cgroup).is_dir()):
        above = [path for path in parent.parents if path.is_relative_to(_ROOT)]
        for directory in (*above, parent, *(entry for entry in parent.iterdir() if entry.is_dir())):
            for file, most in (("cpu.weight", "10000"), ("cpu.shares", "262144")):
                if directory.name != "cpu" and (directory / file).exists():  # a hierarchy's root has no CPU weight
                    with contextlib.suppress(OSError):  # a container that has just ended
                        (directory / file).write_text(most)
