"""Finds the copies of an earlier state that a coordinator keeps beside its log. Every function blocks."""

from pathlib import Path

from cloudless.backups.control_plane import file_format as backup
from cloudless.errors import Corrupt


def backups_up_to(directory: Path, index: int) -> list[Path]:
    """Returns the scheduled backups, of any coordinator, that are damaged or were taken at or before this entry."""
    return [path for path in sorted(directory.glob("fabric-*.backup")) if _index_of(path) <= index]


def recoveries_up_to(data_dir: Path, index: int) -> list[Path]:
    """Returns the directories that `quorum_recovery` set aside at or before this entry."""
    found = ((path, path.name.rpartition("-")[2]) for path in sorted(data_dir.glob("before-recovery-*")))
    return [path for path, number in found if not number.isdecimal() or int(number) <= index]


def _index_of(path: Path) -> int:
    """Verifies a backup and returns its log index, or 0 if it is damaged."""
    try:
        return backup.verify(path).index
    except Corrupt:
        return 0
