"""Measures the disk usage of directories."""

import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime_api import DiskUse
from cloudless.host.commands import run_command

_TIMEOUT_S: Final = 60


def measure(directories: Iterable[Path]) -> list[DiskUse]:
    """Returns the bytes and inodes that each directory uses, without mounts below it. Leaves out a directory that is
    missing or takes too long. Blocks."""
    found = []
    for directory in directories:
        with contextlib.suppress(OSError, ValueError):
            device, size_bytes, inodes = directory.stat().st_dev, 1024 * _du(directory, "-k"), 0
            with contextlib.suppress(OSError, ValueError):  # only GNU's du counts them
                inodes = _du(directory, "--inodes")
            found.append(DiskUse(device, size_bytes, inodes))
    return found


def size_bytes(directory: Path) -> int:
    """Returns a directory's disk usage. Blocks. Raises OSError, ValueError."""
    return 1024 * _du(directory, "-k")


def _du(directory: Path, unit: str) -> int:
    """Returns the total that `du` reports for the directory with the option `unit`, on one file system."""
    # Status 1: a file was deleted meanwhile. Unlike a walk by path, du copes with any depth.
    output = run_command("du", "-sx", unit, str(directory.absolute()), timeout_s=_TIMEOUT_S, accepted=(0, 1))
    return int(output.partition("\t")[0])
