"""Manages the file of the usage history, and the one thread that reads and writes it.

Changes stay in an open transaction until `commit`, so that a memory card is written only every few minutes. Queries
use the same connection, and see them at once.
"""

import asyncio
import contextlib
import shutil
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import structlog

from cloudless.coordinator.usage import tiers
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.host import disk_room

FILE: Final = "usage.db"
FORMAT: Final = 1  # SQLite's `user_version`; also of a file that states none
_CACHE_KIB: Final = 1024
_ROOM_BYTES_MIN: Final = 8 * 2**20  # the history must show how a disk filled
_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)

log = structlog.get_logger(__name__)


class UsageHistory:
    """Stores the usage history. `complete_minute`: every connected node was asked for the minutes before it; later sums
    may lack nodes. It is None until the first collection. `failures` counts the times that uncommitted changes were
    lost."""

    def __init__(self, data_dir: Path, *, bytes_max: int) -> None:
        self.path = data_dir / FILE
        self.bytes_max = bytes_max
        self.complete_minute: int | None = None
        self.failures = 0
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="usage-history")
        self._db: sqlite3.Connection | None = None  # the thread only
        self._frozen_bytes = 0  # the thread only: the size when the disk became nearly full; 0: it is not

    async def run[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Runs `work` in the thread. Raises Unavailable (UsageHistoryFailed), and uncommitted changes are then lost; or
        FailedPrecondition (CoordinatorTooOld) for a file of a newer format, which stays as it is."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, self._run, work)

    async def commit(self) -> None:
        """Commits the open transaction, if there is one. Raises as `run`."""
        if self._db is not None:
            await self.run(self._commit)

    async def close(self) -> None:
        """Commits pending writes if possible, closes the database, and shuts down its thread."""
        with contextlib.suppress(Unavailable):
            await self.commit()
        await asyncio.get_running_loop().run_in_executor(self._thread, self._disconnect)
        self._thread.shutdown(wait=False)

    def room_bytes(self) -> int:
        """Returns the size limit of the rows. The file stops growing while the disk is nearly full. Blocks."""
        disk = shutil.disk_usage(self.path.parent)
        if not disk_room.nearly_full(free_bytes=disk.free, total_bytes=disk.total):
            self._frozen_bytes = 0
            return self.bytes_max
        self._frozen_bytes = self._frozen_bytes or max(self.path.stat().st_size, _ROOM_BYTES_MIN)
        return min(self.bytes_max, self._frozen_bytes)

    def _commit(self, db: sqlite3.Connection) -> None:
        """Commits, and gives free pages back if the file exceeds its size limit."""
        db.execute("COMMIT")
        if self.path.stat().st_size > self.bytes_max:
            db.executescript("PRAGMA incremental_vacuum")

    def _run[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Runs `work` in a transaction; on failure, moves a damaged file aside and raises Unavailable."""
        try:
            db = self._db or self._connect()
            if not db.in_transaction:
                db.execute("BEGIN")
            return work(db)
        except (sqlite3.Error, OSError) as error:
            self.failures += 1
            self._disconnect()
            if getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGED:
                log.error("usage_history.damaged", moved_to=f"{self.path}.damaged", cause=str(error))
                with contextlib.suppress(OSError):
                    self.path.replace(f"{self.path}.damaged")
            raise Unavailable(
                f"cannot use the usage history in {self.path}: {error}",
                reason="UsageHistoryFailed",
                remedy="check the coordinator's disk; the history resumes automatically",
            ) from None

    def _connect(self) -> sqlite3.Connection:
        """Opens or creates the database with its schema, and begins a transaction; refuses a newer format."""
        self.path.touch(0o600)
        db = self._db = sqlite3.connect(self.path, isolation_level=None, cached_statements=24)
        if (found := db.execute("PRAGMA user_version").fetchone()[0]) > FORMAT:
            self._disconnect()
            raise FailedPrecondition(
                f"the usage history in {self.path} has format {found}; this version reads up to format {FORMAT}",
                reason="CoordinatorTooOld",
                remedy="upgrade the coordinator, or move the file away to begin a new history",
            )
        db.executescript(
            "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = TRUNCATE; PRAGMA temp_store = MEMORY;"
            f"PRAGMA cache_size = -{_CACHE_KIB}; BEGIN; {tiers.SCHEMA} PRAGMA user_version = {FORMAT};"
        )
        return db

    def _disconnect(self) -> None:
        if self._db is not None:
            self._db.close()
            self._db = None
