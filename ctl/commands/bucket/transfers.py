"""Runs the transfers of `bucket cp` several at a time, and shows their progress. Imports s3transfer."""

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from s3transfer.manager import TransferConfig, TransferManager

from cloudless.ctl.app import App
from cloudless.ctl.commands.bucket.s3_client import CONNECTIONS, translated
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

PART_BYTES: Final = 16 * 2**20  # with 10,000 parts, a stream of unknown size may have 156 GiB
_OPEN_MAX: Final = 4 * CONNECTIONS


@dataclass
class Job:
    """Tracks the transfer of one file or object. It is also the subscriber that s3transfer calls, from its threads."""

    name: str
    size_bytes: int | None = None
    etag: str = ""
    done_bytes: int = 0
    future: Any = None
    commit: Callable[[], None] = lambda: None
    resources: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    ended: threading.Event = field(default_factory=threading.Event)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def on_queued(self, future: Any, **_: Any) -> None:
        """Gives s3transfer the object's size and ETag, if known, which saves a HEAD request."""
        if self.etag:  # saves a HEAD request
            future.meta.provide_transfer_size(self.size_bytes)
            future.meta.provide_object_etag(self.etag)

    def on_progress(self, bytes_transferred: int, **_: Any) -> None:
        """Adds the newly transferred bytes to the job's count, under its lock."""
        with self._lock:
            self.done_bytes += bytes_transferred

    def on_done(self, **_: Any) -> None:
        self.ended.set()


class Transfers:
    """Runs transfers concurrently. With `keep_going`, a failed file is reported and counted, and the others go on."""

    def __init__(self, app: App, client: Any, *, keep_going: bool) -> None:
        config = TransferConfig(
            multipart_threshold=PART_BYTES,
            multipart_chunksize=PART_BYTES,
            max_request_concurrency=CONNECTIONS,
            max_in_memory_upload_chunks=CONNECTIONS,
            max_in_memory_download_chunks=CONNECTIONS // 2,
            max_io_queue_size=100,
        )
        self.client = client
        self.manager = TransferManager(client, config)
        self.copied = self.copied_bytes = self.failed = 0
        self._app = app
        self._keep_going = keep_going
        self._progress = Progress(app)
        self._open: deque[Job] = deque()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Waits for all jobs. After an error or an interrupt, cancels them and removes what they have written."""
        try:
            with self._progress, self.manager:
                yield
                while self._open:
                    self._finish_oldest()
        finally:
            for job in self._open:
                with contextlib.suppress(OSError):
                    job.resources.close()

    def add(self, job: Job, start: Callable[[Job], Any]) -> None:
        """Starts a job when a slot is free. `start` opens its files and returns its future, or None to skip it."""
        while len(self._open) >= _OPEN_MAX:
            self._finish_oldest()
        self._open.append(job)
        with self.reporting(job.name):
            job.future = start(job)
        if job.future is None:
            self._open.pop().resources.close()

    def note(self, text: str) -> None:
        """Clears the progress line, and prints the note."""
        self._progress.clear()
        self._app.note(text)

    @contextlib.contextmanager
    def reporting(self, name: str) -> Iterator[None]:
        """Reports and counts an error of the file `name`; raises it without `keep_going`, or if all would fail
        alike."""
        try:
            try:
                with translated(name):
                    yield
            except BrokenPipeError:
                raise
            except OSError as error:
                raise FailedPrecondition(f"{name}: {error.strerror or error}", reason="CannotCopy") from None
        except CloudlessError as error:
            # The remaining files would fail in the same way, and slowly.
            if not self._keep_going or isinstance(error, Unavailable) or error.reason == "InvalidAccessKeyId":
                raise
            self.failed += 1
            self.note(f"error: {error.message}")

    def _finish_oldest(self) -> None:
        """Waits for the oldest transfer while showing progress, then commits and counts it."""
        job = self._open[0]
        while True:
            self._show(job)
            if job.ended.wait(0.1):
                break
        with self.reporting(job.name), job.resources:
            job.future.result()
            job.commit()
            self.copied += 1
            self.copied_bytes += job.done_bytes
        self._open.popleft()

    def _show(self, job: Job) -> None:
        """Updates the progress line with the totals so far and this job's percentage."""
        total = rough_bytes(self.copied_bytes + sum(active.done_bytes for active in self._open))
        share = f" {100 * job.done_bytes // job.size_bytes}%" if job.size_bytes else ""
        self._progress.show(f"{total} copied, {self.copied} done;{share} {job.name}")
