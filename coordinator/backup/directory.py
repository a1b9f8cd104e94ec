"""Manages one coordinator's files in the directory of scheduled backups. Their names sort by time.

    fabric-20261120T093000Z-c1.backup

Several coordinators may share a directory. Each touches only its own files.
"""

import io
import re
import shutil
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography import x509

from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane.file_format import BackupWriter
from cloudless.coordinator.backup.create import Contents
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.errors import Corrupt, DiskFull
from cloudless.host import disk_room

RESTORED_FILE: Final = "restored-at"  # in the data directory; its modification time is the restore time
_TIME: Final = "%Y%m%dT%H%M%SZ"
_ROOT: Final = "ca/root.pem"


@dataclass(frozen=True, slots=True)
class StoredBackup:
    """Describes a complete backup file. `made_at_ms` is the wall-clock time in its name, to the second."""

    path: Path
    made_at_ms: int


def restore_time_ms(data_dir: Path) -> int | None:
    """Returns when a backup was restored into this data directory, or None. Raises OSError."""
    try:
        return (data_dir / RESTORED_FILE).stat().st_mtime_ns // 1_000_000
    except FileNotFoundError:
        return None


class BackupDirectory:
    """Manages one coordinator's backup files. Every method blocks, and raises OSError if the directory is unusable.

    `ahead_ms` is the backup interval. A file dated further than that in the future was named under a wrong clock, and
    counts as oldest. `restored_at_ms` gives the time of a restore that an admin has not accepted yet, or None.
    Retention then spares the files from before the restore, because some may be newer than the restored backup.
    """

    def __init__(
        self,
        directory: Path,
        coordinator_id: str,
        *,
        keep: int,
        ahead_ms: int,
        restored_at_ms: Callable[[], int | None] = lambda: None,
    ) -> None:
        self._restored_at_ms = restored_at_ms
        self.directory = directory
        self._id = coordinator_id
        self._keep = keep
        self._ahead_ms = ahead_ms
        whole = rf"fabric-(\d{{8}}T\d{{6}}Z)-{re.escape(coordinator_id)}\.backup"
        self._whole = re.compile(whole)
        self._partial = re.compile(rf"\.{whole}\.[a-z0-9_]+")  # as BackupWriter names them

    def newest(self, *, now_ms: int) -> StoredBackup | None:
        return max(self._stored(), key=self._age_order(now_ms), default=None)

    def write(self, pieces: Iterable[bytes], *, size_bytes: int, now_ms: int, stopped: Callable[[], bool]) -> Path:
        """Stores a backup atomically, then deletes the surplus beyond `keep`.

        Raises InterruptedError if `stopped` returns True, DiskFull if too little space would remain for the log, and
        Corrupt if the data read back differs from the data written.
        """
        OsFilesystem().make_dir(self.directory)
        self._remove_partial()
        self._check_free_space(size_bytes)
        path = self.directory / f"fabric-{datetime.fromtimestamp(now_ms / 1000, UTC):{_TIME}}-{self._id}.backup"
        with BackupWriter(path) as writer:
            for piece in pieces:
                if stopped():
                    raise InterruptedError("the coordinator is stopping")
                writer.write(piece)
                writer.sync()  # sync each piece: the log's syncs wait for all pending disk writes
            writer.finish()
        self._remove_old(path, now_ms)
        return path

    def surplus(self, names: Iterable[str], *, newest: str, keep: int, now_ms: int) -> list[str]:
        """Returns this coordinator's backups in excess of `keep`. A backup taken within one interval of the previous
        one goes first, so that a busy day does not displace the backups of earlier days. `newest` is in the
        directory."""
        others = sorted(
            (stored for stored in self._parsed(names) if stored.path.name != newest), key=self._age_order(now_ms)
        )
        try:
            founded_at_ms = _founded_at_ms(self.directory / newest) if len(others) >= keep else 0
        except Corrupt:
            return []  # delete nothing if the newest backup is damaged
        if founded_at_ms <= now_ms:  # otherwise one of the two clocks was wrong
            # Older files belong to a previous fabric with the same settings, and may be its only remaining copies.
            others = [stored for stored in others if stored.made_at_ms >= founded_at_ms]
        if (restored_at_ms := self._restored_at_ms()) is not None:
            # A file dated in the future may predate a restore on a machine whose clock is behind.
            others = [stored for stored in others if restored_at_ms < stored.made_at_ms <= now_ms]
        early: list[StoredBackup] = []
        spaced: list[StoredBackup] = []
        for stored in others:
            # Times in file names are truncated to the second.
            is_early = spaced and 0 <= stored.made_at_ms - spaced[-1].made_at_ms < self._ahead_ms - 1000
            (early if is_early else spaced).append(stored)
        return [old.path.name for old in [*early, *spaced][: max(0, len(others) + 1 - keep)]]

    def _stored(self) -> list[StoredBackup]:
        """Returns this coordinator's backups in the directory."""
        return self._parsed(OsFilesystem().list_names(self.directory))

    def _parsed(self, names: Iterable[str]) -> list[StoredBackup]:
        """Returns this coordinator's backups among these file names."""
        found = []
        for name in names:
            if (match := self._whole.fullmatch(name)) is None:
                continue
            try:
                made_at = datetime.strptime(match[1], _TIME).replace(tzinfo=UTC)
            except ValueError:
                continue  # the name has no valid time, so the file is not a backup
            found.append(StoredBackup(self.directory / name, int(made_at.timestamp()) * 1000))
        return found

    def _age_order(self, now_ms: int) -> Callable[[StoredBackup], tuple[bool, int]]:
        """Returns a sort key that puts the oldest backup first."""
        return lambda stored: (stored.made_at_ms <= now_ms + self._ahead_ms, stored.made_at_ms)

    def _check_free_space(self, size_bytes: int) -> None:
        """Raises DiskFull if writing this many bytes would leave the disk nearly full."""
        usage = shutil.disk_usage(self.directory)
        if disk_room.nearly_full(free_bytes=usage.free - size_bytes, total_bytes=usage.total):
            raise DiskFull(
                f"the disk of {self.directory} is nearly full; the remaining space is reserved for the log",
                remedy="free space, or set backup.directory to another disk",
            )

    def _remove_partial(self) -> None:
        """Deletes partial files left by a killed process. Only one process at a time writes here under this id."""
        for name in OsFilesystem().list_names(self.directory):
            if self._partial.fullmatch(name):
                (self.directory / name).unlink(missing_ok=True)

    def _remove_old(self, written: Path, now_ms: int) -> None:
        """Deletes the backups beyond the number to keep, but never the one just written."""
        names = OsFilesystem().list_names(self.directory)
        for old in self.surplus(names, newest=written.name, keep=self._keep, now_ms=now_ms):
            (self.directory / old).unlink(missing_ok=True)


def holds(path: Path, made: Contents, *, or_newer: bool) -> bool:
    """Returns whether this file is intact and has exactly this state and identity. `or_newer` also accepts a later
    state of the same fabric. The tables need no comparison: the state records the last entry that changed them.
    Blocks."""
    try:
        info, identity = _read_identity(path)
    except Corrupt, OSError:
        return False
    if or_newer and info.index > made.info.index:
        return identity.get(_ROOT) == made.identity.get(_ROOT)
    return info.state_hash == made.info.state_hash and identity == made.identity


def _founded_at_ms(path: Path) -> int:
    """Returns when the root certificate of this backup's fabric became valid. Raises Corrupt, OSError."""
    root = x509.load_pem_x509_certificate(_read_identity(path)[1][_ROOT])
    return int(root.not_valid_before_utc.timestamp()) * 1000


def _read_identity(path: Path) -> tuple[backup.BackupInfo, dict[str, bytes]]:
    """Verifies a backup file, and returns its header and its identity files. Raises Corrupt, OSError."""
    found: dict[str, io.BytesIO] = {}

    def open_section(name: str, length: int) -> backup.Sink:
        return _NullSink() if name in (backup.STATE, backup.TABLES) else found.setdefault(name, io.BytesIO())

    with path.open("rb") as file:
        info = backup.read_backup(file, open_section, source=str(path))
    return info, {name: kept.getvalue() for name, kept in found.items()}


class _NullSink:
    def write(self, data: bytes, /) -> None:
        """Discards the data; only its hash is needed."""
