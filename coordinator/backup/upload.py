"""Copies this coordinator's newest scheduled backup to an external S3 bucket, and deletes its older ones there.

It compares the directory with the bucket, so a restart or a failure causes only a delay. It never holds up the local
backups.
"""

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.backups.control_plane import remote as remote_backup
from cloudless.config import BackupConfig, BackupS3Config
from cloudless.coordinator.backup.directory import BackupDirectory
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.observe.counters import from_zero
from cloudless.s3.endpoint import S3Directory

UPLOADS: Final = from_zero(
    Counter("cloudless_backup_uploads_total", "Attempts to upload a scheduled backup, by result.", ["result"]),
    "uploaded", "present", "failed",
)  # fmt: skip
RETRY_DELAY_S_MIN: Final = 30.0

log = structlog.get_logger(__name__)


def check_settings(settings: BackupConfig) -> None:
    """Raises InvalidArgument if `backup.s3` is incomplete, or is set while scheduled backups are off."""
    s3 = settings.s3
    required = {"endpoint": s3.endpoint, "bucket": s3.bucket, "credentials_file": s3.credentials_file != Path()}
    if s3 != type(s3)() and (absent := [f"backup.s3.{name}" for name, value in required.items() if not value]):
        raise InvalidArgument(f"uploading backups also needs {' and '.join(absent)}", reason="BadSetting")
    if s3.endpoint and not settings.interval_ms:
        raise InvalidArgument("backup.s3 uploads scheduled backups, but backup.interval is 0", reason="BadSetting")


def destination(s3: BackupS3Config) -> remote_backup.Destination:
    """Returns the S3 destination with freshly read credentials, so new keys need no restart. Blocks. Raises
    InvalidArgument."""
    return remote_backup.destination(
        endpoint=s3.endpoint,
        bucket=s3.bucket,
        prefix=s3.prefix,
        region=s3.region,
        credentials_file=s3.credentials_file,
        ca_file=None if s3.ca_file == Path() else s3.ca_file,
    )


class BackupUploads:
    """Uploads backups. Event loop only. `announce` records an event for a failure, and may raise CloudlessError."""

    def __init__(
        self,
        settings: BackupConfig,
        directory: BackupDirectory,
        clock: Clock,
        announce: Callable[[str], Awaitable[None]],
    ) -> None:
        self.failure = ""  # why the last attempt failed, or empty
        self.uploaded: Path | None = None  # the newest backup known to be in the bucket; set by the upload thread
        self._s3 = settings.s3
        self._directory = directory
        self._clock = clock
        self._announce = announce
        self._due = asyncio.Event()

    def poke(self) -> None:
        """Signals that the newest backup may have changed."""
        self._due.set()

    async def run(self) -> None:
        """Uploads whenever poked, retrying with backoff. Never returns."""
        backoff, announced = Backoff(first_s=RETRY_DELAY_S_MIN, max_s=30 * 60.0), ""
        while True:
            self._due.clear()
            try:
                await in_daemon_thread(self._upload)
            except Exception as error:
                cause = str(error) if isinstance(error, CloudlessError | OSError) else type(error).__name__
                self.failure = f"it is not uploaded: {cause}"
                UPLOADS.labels("failed").inc()
                reason = error.reason if isinstance(error, CloudlessError) else type(error).__name__
                if reason != announced:  # once per cause: an endpoint may be down for days
                    log.warning("backup.upload_failed", cause=cause)
                    with contextlib.suppress(CloudlessError):
                        await self._announce(cause)
                        announced = reason
                await asyncio.sleep(backoff.fail())
            else:
                self.failure = announced = ""
                backoff.reset()
                await self._due.wait()

    def _upload(self) -> None:
        """Uploads the newest backup encrypted unless it is there, and deletes surplus older ones."""
        s3, now_ms = self._s3, self._clock.now_ms()
        target = destination(s3)
        if not self._directory.directory.exists() or (newest := self._directory.newest(now_ms=now_ms)) is None:
            return
        suffix = remote_backup.SUFFIX
        with contextlib.closing(S3Directory(target.location)) as bucket:
            names = [name.removesuffix(suffix) for name in bucket.sizes("fabric-") if name.endswith(suffix)]
            if not (present := newest.path.name in names):
                with newest.path.open("rb") as file:
                    pieces = iter(lambda: file.read(remote_backup.BLOCK_BYTES), b"")
                    bucket.upload(newest.path.name + suffix, remote_backup.encrypt(pieces, target.password))
                log.info("backup.uploaded", url=bucket.url + newest.path.name + suffix)
            self.uploaded = newest.path
            for old in self._directory.surplus(names, newest=newest.path.name, keep=s3.keep, now_ms=now_ms):
                bucket.delete(old + suffix)
        UPLOADS.labels("present" if present else "uploaded").inc()


async def in_daemon_thread[T](work: Callable[[], T]) -> T:
    """Runs `work` in a daemon thread. The loop's threads are joined at exit, so a hanging endpoint would block that."""
    done: concurrent.futures.Future[T] = concurrent.futures.Future()

    def run() -> None:
        if done.set_running_or_notify_cancel():
            try:
                done.set_result(work())
            except Exception as error:
                done.set_exception(error)

    threading.Thread(target=run, name="backup-upload", daemon=True).start()
    return await asyncio.wrap_future(done)
