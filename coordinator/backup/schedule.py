"""Takes scheduled backups of this coordinator's applied state, also as a follower or without a leader.

The next backup time is derived from the newest file, so restarts cause no extra backups. Nothing is written while the
newest backup is still current. An important change (`coverage`) brings the next backup forward.
"""

import asyncio
import threading
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.backoff import exponential_delay
from cloudless.aio.clock import Clock
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.backup import coverage, purge, upload
from cloudless.coordinator.backup.create import Contents, ReadIdentity, read_contents
from cloudless.coordinator.backup.directory import BackupDirectory, StoredBackup, holds, restore_time_ms
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.core.model import Severity
from cloudless.errors import CloudlessError
from cloudless.machine import is_network_directory
from cloudless.observe.counters import from_zero
from cloudless.problems.rules.backups import BUCKET, DISK, NETWORK_DIRECTORY

SCHEDULED: Final = from_zero(
    Counter("cloudless_backup_scheduled_total", "Scheduled backup attempts by result.", ["result"]),
    "written", "unchanged", "failed",
)  # fmt: skip
CURRENT: Final = Gauge(
    "cloudless_backup_current_timestamp_seconds",
    "Time at which the newest scheduled backup was last known to be current.",
)

FOLDER: Final = "backups"
RETRY_DELAY_MS_MIN: Final = 60_000
RETRY_DELAY_MS_MAX: Final = 30 * 60_000

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class BackupStatus:
    """Describes the scheduled backups. `interval_ms` is 0 if they are off. `last_at_ms` is the wall-clock time at which
    the newest backup was last known to be current, or 0 if there is none. `failure` is why the last attempt failed, or
    empty."""

    interval_ms: int = 0
    last_at_ms: int = 0
    failure: str = ""
    copies: tuple[coverage.BackupCopy, ...] = ()


class ScheduledBackups:
    """Takes this coordinator's scheduled backups. Event loop only."""

    def __init__(
        self, config: CoordinatorConfig, store: Store[State], read_identity: ReadIdentity, clock: Clock
    ) -> None:
        settings = config.backup
        directory = settings.directory if settings.directory != Path() else config.data_dir / FOLDER
        self._directory = BackupDirectory(
            directory, config.id, keep=settings.keep, ahead_ms=settings.interval_ms, restored_at_ms=self._restored_at_ms
        )
        upload.check_settings(settings)
        self._uploads = upload.BackupUploads(settings, self._directory, clock, self._announce_failed_upload)
        self._s3 = settings.s3
        self._actor = f"coordinator/{config.id}"
        self._interval_ms = settings.interval_ms
        self._data_dir = config.data_dir
        self._writing = asyncio.Lock()
        self._store = store
        self._read_identity = read_identity
        self._clock = clock
        self._last_at_ms = 0
        self._covered_ms = 0  # the newest backup holds the important changes up to this time
        self._newest: Path | None = None
        self._uploaded: coverage.BackupCopy | None = None
        self._place = DISK
        self._pace = coverage.BackupThrottle()
        self._failure = ""
        self._failures = 0  # consecutive failures
        self._retry_at_ms = 0  # monotonic

    @property
    def status(self) -> BackupStatus:
        """Returns the interval, the last backup's time, any failure, and the local and uploaded copies."""
        local = coverage.BackupCopy(self._place, self._last_at_ms, self._covered_ms) if self._last_at_ms else None
        copies = tuple(copy for copy in (local, self._in_bucket()) if copy is not None)
        return BackupStatus(self._interval_ms, self._last_at_ms, self._failure or self._uploads.failure, copies)

    def _in_bucket(self) -> coverage.BackupCopy | None:
        """Returns the newest backup that has been uploaded, if any."""
        if self._newest is not None and self._uploads.uploaded == self._newest:
            return coverage.BackupCopy(BUCKET, self._last_at_ms, self._covered_ms)
        return self._uploaded

    async def run(self) -> None:
        """Takes a backup whenever one is due. Never returns, and survives failed attempts."""
        if self._interval_ms == 0:
            await asyncio.Event().wait()
        async with asyncio.TaskGroup() as group:
            if self._s3.endpoint:
                group.create_task(self._uploads.run())
            await self._keep_current()

    async def _keep_current(self) -> None:
        """Takes a backup each time one is due and triggers its upload, forever."""
        if (newest := await self._find_newest()) is not None:
            self._place = await asyncio.to_thread(self._find_place)
            # A backup dated in the future was named under a wrong clock, so assume that it covers no changes.
            covered_ms = newest.made_at_ms if newest.made_at_ms <= self._clock.now_ms() else 0
            self._current(newest.path, newest.made_at_ms, covered_ms)
        while True:
            await self._until_due()
            began_ms = self._clock.monotonic_ms()
            try:
                async with self._writing:
                    await self._make()
            except Exception as error:
                self._failed(error)
            else:
                self._failure, self._failures = "", 0
                now_ms = self._clock.monotonic_ms()
                self._pace = self._pace.after_backup(now_ms=now_ms, took_ms=now_ms - began_ms)
                self._uploads.poke()

    async def _until_due(self) -> None:
        """Waits until a backup is due by time or by an important change. Sleeps in short steps: the wall clock may
        jump, and the monotonic clock stops during suspend."""
        seen_index = -1
        while (delay_ms := self._delay_ms()) > 0:
            await asyncio.sleep(min(delay_ms, coverage.GAP_MS_MIN) / 1000)
            snapshot = self._store.snapshot
            if snapshot.index == seen_index or self._failures or self._clock.monotonic_ms() < self._pace.not_before_ms:
                continue
            seen_index = snapshot.index
            if await asyncio.to_thread(coverage.fabric_changed_at_ms, snapshot.state) > self._covered_ms:
                return

    async def take_now(self) -> Path:
        """Returns a backup file of the present state, even if scheduled backups are off. Raises CloudlessError,
        OSError."""
        async with self._writing:
            await self._make()
        self._uploads.poke()
        assert self._newest is not None
        return self._newest

    async def purge(self, index: int, *, delete: bool) -> list[str]:
        """Writes a new backup. With `delete`, also deletes the data directory's backups up to this entry. Returns
        descriptions of the copies that the operator must delete. Raises CloudlessError, OSError."""
        async with self._writing:
            default, own = (self._data_dir / FOLDER).resolve(), self._directory.directory.resolve()
            inside = {default, own} if own.is_relative_to(self._data_dir.resolve()) else {default}
            old = [
                path for directory in inside for path in await asyncio.to_thread(purge.backups_up_to, directory, index)
            ]
            elsewhere = [] if own in inside else await asyncio.to_thread(purge.backups_up_to, own, index)
            if old or elsewhere:
                # File names have a resolution of one second. Do not reuse the name of a file that will be deleted.
                newest = await self._find_newest()
                now_ms = max(self._clock.now_ms(), newest.made_at_ms + 1000 if newest else 0)
                async with read_contents(self._store, self._read_identity, self._clock) as made:
                    self._newest = await self._write(made, now_ms)
            for path in old if delete else ():
                path.unlink(missing_ok=True)
            left = [str(path) for path in await asyncio.to_thread(purge.recoveries_up_to, self._data_dir, index)]
            if not delete:
                left += [f"the earlier backups in {directory}" for directory in sorted({path.parent for path in old})]
            if self._s3.endpoint:
                self._uploads.poke()
                left.append(f"the earlier backups in s3://{self._s3.bucket}/{self._s3.prefix}")
            if (target := protection_of(self._store.snapshot.state).offsite) and target.covers_all:
                left.append("the earlier backups at the off-site target")
            return [*left, f"the earlier backups in {own}"] if elsewhere else left

    def _restored_at_ms(self) -> int | None:
        """Returns the time of a restore that no admin has accepted yet, or None. Thread-safe; blocks."""
        snapshot = self._store.snapshot
        return restore_time_ms(self._data_dir) if maintenance_of(snapshot.state).suspended(snapshot.index) else None

    async def _announce_failed_upload(self, cause: str) -> None:
        event = RecordEvent(
            type="cluster.backup_upload_failed",
            severity=Severity.WARNING,
            resource=self._actor,
            description=cause[:500],
        )
        await self._store.propose(event, actor=self._actor)

    async def _find_newest(self) -> StoredBackup | None:
        """Returns the newest backup in the directory, or None if there is none or it cannot be read."""
        try:
            return await asyncio.to_thread(self._directory.newest, now_ms=self._clock.now_ms())
        except OSError:
            return None  # an attempt is then due, and reports the error

    def _find_place(self) -> str:
        """Returns whether the backups are on a local disk or a network directory, as the name of that place."""
        return NETWORK_DIRECTORY if is_network_directory(self._directory.directory) else DISK

    def _delay_ms(self) -> int:
        """Returns the time until the next backup is due, or until the retry after a failure."""
        if self._failures:
            return self._retry_at_ms - self._clock.monotonic_ms()
        due_ms = self._last_at_ms + self._interval_ms - self._clock.now_ms()
        return due_ms if due_ms <= 2 * self._interval_ms else 0  # the wall clock was set back

    async def _make(self) -> None:
        """Writes a backup, unless the newest one is still current. Raises CloudlessError, OSError."""
        now_ms = self._clock.now_ms()
        covered_ms = await asyncio.to_thread(coverage.fabric_changed_at_ms, self._store.snapshot.state)
        async with read_contents(self._store, self._read_identity, self._clock) as made:
            newest = await asyncio.to_thread(self._directory.newest, now_ms=now_ms)
            # After a restart without a leader, a coordinator does not know yet whether its last entries are committed.
            uncertain = not self._store.leader_id
            if newest is not None and await asyncio.to_thread(holds, newest.path, made, or_newer=uncertain):
                SCHEDULED.labels("unchanged").inc()
                log.debug("backup.unchanged", path=str(newest.path))
                path = newest.path
            else:
                path = await self._write(made, now_ms)
                SCHEDULED.labels("written").inc()
        self._place = await asyncio.to_thread(self._find_place)
        self._current(path, now_ms, covered_ms)

    async def _write(self, made: Contents, now_ms: int) -> Path:
        """Writes the backup to the directory in a thread that stops on cancellation, and returns its path."""
        stopping = threading.Event()
        try:
            path = await asyncio.to_thread(
                self._directory.write,
                made.pieces(),
                size_bytes=made.size_bytes(),
                now_ms=now_ms,
                stopped=stopping.is_set,
            )
        except asyncio.CancelledError:
            stopping.set()  # cancellation does not reach the thread
            raise
        log.info("backup.scheduled", path=str(path), index=made.info.index, state_hash=made.info.state_hash)
        return path

    def _current(self, path: Path, at_ms: int, covered_ms: int) -> None:
        """Records the newest backup, and the time at which it was current."""
        self._uploaded = self._in_bucket()
        self._newest, self._last_at_ms, self._covered_ms = path, at_ms, covered_ms
        CURRENT.set(at_ms / 1000)

    def _failed(self, error: Exception) -> None:
        """Logs a failed attempt, and schedules the retry with backoff."""
        retry_ms = exponential_delay(
            self._failures, first=RETRY_DELAY_MS_MIN, limit=min(RETRY_DELAY_MS_MAX, self._interval_ms)
        )
        self._retry_at_ms = self._clock.monotonic_ms() + retry_ms
        self._failures += 1
        cause = error.message if isinstance(error, CloudlessError) else str(error) or type(error).__name__
        remedy = error.remedy if isinstance(error, CloudlessError) else ""
        SCHEDULED.labels("failed").inc()
        # Warn once per cause: a disk may be full for days.
        write_log = log.debug if cause == self._failure else log.warning
        write_log("backup.failed", cause=cause, remedy=remedy, retry_in_ms=retry_ms)
        self._failure = cause
