"""Deduplicates concurrent pulls of an image, and backs off after failures.

Replicas share a pull only if they have the same pull secrets, because one workload's access implies nothing about
another's. A pull is cancelled when its last waiter leaves. After a failure, the delay before the next attempt doubles
from 1 s to 30 s for all replicas. After a failure that a retry alone does not fix, it grows to many minutes, unless a
new replica asks or the credentials change. A pull requested by a user skips the delay.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import structlog
from prometheus_client import Counter, Histogram

from cloudless.agent.images.progress import PULLING, Progress
from cloudless.agent.images.reference import Reference, parse
from cloudless.agent.images.registries.login import UNAUTHORIZED
from cloudless.agent.images.registries.registry import BAD_MANIFEST, MISMATCH, NOT_FOUND
from cloudless.agent.images.selection import PLATFORM_MISSING
from cloudless.agent.runtime_api import Image
from cloudless.aio.backoff import exponential_delay
from cloudless.errors import CloudlessError, Internal, InvalidArgument
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

PULLS = from_zero(
    Counter("cloudless_image_pulls_total", "Image pulls from registries, by result.", ["result"]),
    "pulled",
    "failed",
    "cancelled",
)
PULL_SECONDS = Histogram(
    "cloudless_image_pull_seconds",
    "Time from the first request to the unpacked image.",
    buckets=(0.1, 0.3, 1, 3, 10, 30, 100, 300, 1000, 3000),
)
PULLED_BYTES = Counter(
    "cloudless_image_pulled_bytes_total",
    "Layer bytes pulled from a registry, a mirror or another node.",
    ["source"],
)
SHARED = Counter("cloudless_image_pulls_shared_total", "Replicas that waited for a pull started by another replica.")

BACK_OFF: Final = "ImagePullBackOff"
DISK_FULL: Final = "DiskFull"
_PAUSE_S: Final = 1.0
_PAUSE_S_MAX: Final = 30.0
_LASTING_PAUSE_S: Final = 10.0
# The longest pause, by the reason of a failure that lasts. An image is often pushed just after its deploy.
_LASTING_PAUSES_S_MAX: Final = {
    NOT_FOUND: 300.0,
    **dict.fromkeys((UNAUTHORIZED, PLATFORM_MISSING, MISMATCH, BAD_MANIFEST), 1800.0),
}
_REPLICAS_KEPT: Final = 4096
_FAILURES_KEPT: Final = 512
_FORGOTTEN_S: Final = 600.0
_POLL_S: Final = 1.0
# Progress is not reported for a short pull, and rarely afterwards, because each report goes to the coordinator.
FIRST_REPORT_S: Final = 1.0
NEXT_REPORT_S: Final = 5.0
REPORT_INTERVAL_S_MAX: Final = 30.0

type Tell = Callable[[str, str], None]  # reason (CamelCase), message
type Pull = Callable[[Reference, Progress], Awaitable[Image]]


@dataclass(slots=True)
class _RunningPull:
    task: asyncio.Task[Image]
    progress: Progress
    waiting: int = 0
    refusal: CloudlessError | None = None  # why the pull was aborted while callers waited

    def error(self) -> BaseException | None:
        """Returns the error of a finished pull, or None if it succeeded."""
        if not self.task.cancelled():
            return self.task.exception()
        return self.refusal or Internal("the pull was cancelled", reason="PullCancelled")


@dataclass(slots=True)
class _Failed:
    error: CloudlessError
    times: int
    until_s: float
    check_at_s: float  # when the credentials are compared next


@dataclass(slots=True)
class _ReportSchedule:
    """Schedules progress reports: an early first one, the next after `every_s`, then at growing intervals up to
    `most_s`."""

    every_s: float
    most_s: float
    wait_s: float = field(default=FIRST_REPORT_S)

    def next_s(self) -> float:
        """Returns the delay until the next progress report, and doubles later ones up to a limit."""
        now_s, self.wait_s = self.wait_s, self.every_s
        self.every_s = min(self.every_s * 2, self.most_s)
        return now_s


def _transient_pause_s(failures: int) -> float:
    return exponential_delay(failures - 1, first=_PAUSE_S, limit=_PAUSE_S_MAX)


class Pulls:
    """Shares and limits running pulls, and tracks their backoff. `pull` does the work; `now_s` is monotonic. Event loop
    only."""

    def __init__(
        self,
        pull: Pull,
        *,
        at_once: int,
        credentials_changed: Callable[[Reference], Awaitable[bool]] | None = None,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._credentials_changed = credentials_changed
        self._replicas: dict[tuple[str, str], None] = {}  # the replicas and images of `note_replica`, oldest first
        self._pull = pull
        self._slots = asyncio.Semaphore(at_once)
        self._now_s = now_s
        self._running: dict[Reference, _RunningPull] = {}
        self._failed: dict[Reference, _Failed] = {}

    @property
    def in_progress(self) -> frozenset[Reference]:
        return frozenset(self._running)

    async def close(self) -> None:
        """Cancels every pull. Fetched data is kept for the next pull."""
        await self.refuse(None)

    async def refuse(self, why: CloudlessError | None) -> bool:
        """Cancels every pull like `close`, but waiters get this error and the next attempt backs off. Returns whether
        any pull was running."""
        running = list(self._running.values())
        for flight in running:
            flight.refusal = why
            flight.task.cancel()
        await asyncio.gather(*(flight.task for flight in running), return_exceptions=True)
        return bool(running)

    def end_backoff(self, name: str) -> None:
        """Lets the next pull from this image's repository begin at once."""
        for failed in self._failures_of(name):
            failed.until_s = min(failed.until_s, self._now_s())

    def note_replica(self, replica_id: str, name: str) -> None:
        """Shortens the long backoff once for a new replica, because its deploy may follow a fix at the registry."""
        if (replica_id, name) in self._replicas:
            return
        if len(self._replicas) >= _REPLICAS_KEPT:
            del self._replicas[next(iter(self._replicas))]
        self._replicas[replica_id, name] = None
        for failed in self._failures_of(name):
            if failed.error.reason in _LASTING_PAUSES_S_MAX:
                failed.until_s = min(failed.until_s, self._now_s() + _PAUSE_S)

    def _failures_of(self, name: str) -> list[_Failed]:
        """Returns the recorded failures of pulls from the same repository as `name`."""
        try:
            wanted = parse(name)
        except InvalidArgument:  # such a name was never pulled
            return []
        repository = (wanted.registry, wanted.repository)
        return [failed for pulled, failed in self._failed.items() if (pulled.registry, pulled.repository) == repository]

    async def get(
        self, reference: Reference, *, tell: Tell, every_s: float = NEXT_REPORT_S, backs_off: bool = True
    ) -> Image:
        """Pulls the image, or joins the running pull. `tell` periodically receives the progress. Raises CloudlessError.
        `backs_off`: wait for the backoff after a failure."""
        schedule = _ReportSchedule(every_s, most_s=REPORT_INTERVAL_S_MAX if backs_off else every_s)
        if backs_off:
            await self._pause(reference, tell)
        flight = self._running.get(reference)
        if flight is None:
            failed = self._failed.get(reference)
            progress = Progress(was_full=failed is not None and failed.error.reason == DISK_FULL)
            task = asyncio.get_running_loop().create_task(self._run(reference, progress))
            flight = self._running[reference] = _RunningPull(task, progress)
            task.add_done_callback(partial(self._finished, reference, flight))
        else:
            SHARED.inc()
        flight.waiting += 1
        try:
            while True:
                done, _ = await asyncio.wait([flight.task], timeout=schedule.next_s())
                if done:
                    return self._result(flight)
                tell(PULLING, str(flight.progress))
        finally:
            flight.waiting -= 1
            if not flight.waiting and not flight.task.done():
                if self._running.get(reference) is flight:
                    del self._running[reference]  # a new caller starts a new pull
                flight.task.cancel()
                await asyncio.wait([flight.task])

    async def _pause(self, reference: Reference, tell: Tell) -> None:
        """Waits until the backoff ends, or another caller pulls the image."""
        reported: _Failed | None = None
        while (failed := self._failed.get(reference)) is not None and reference not in self._running:
            left_s = failed.until_s - self._now_s()
            if left_s <= 0:
                return
            if failed is not reported:
                reported = failed
                sooner = ", or after a new deploy or new credentials" if left_s > _PAUSE_S_MAX else ""
                # On this reason, the coordinator places the replica elsewhere.
                reason = PLATFORM_MISSING if failed.error.reason == PLATFORM_MISSING else BACK_OFF
                tell(reason, f"{failed.error.message}; retrying in {left_s:.0f} s{sooner}")
            if await self._has_new_credentials(reference, failed):
                failed.until_s = self._now_s()
            else:
                await asyncio.sleep(min(left_s, _POLL_S))

    async def _has_new_credentials(self, reference: Reference, failed: _Failed) -> bool:
        """Returns whether the credentials have changed since a denial or a "not found", behind which some registries
        hide a private image. Comparisons are rate-limited, since each may call a coordinator."""
        now_s = self._now_s()
        if failed.error.reason not in (UNAUTHORIZED, NOT_FOUND) or now_s < failed.check_at_s:
            return False
        failed.check_at_s = now_s + _transient_pause_s(failed.times)
        return self._credentials_changed is not None and await self._credentials_changed(reference)

    def _result(self, flight: _RunningPull) -> Image:
        """Returns the finished pull's image, or raises its error, as a copy if it is a CloudlessError."""
        error = flight.error()
        if isinstance(error, CloudlessError):
            raise error.copy()
        return flight.task.result()

    def _finished(self, reference: Reference, flight: _RunningPull, _: object) -> None:
        """Records the end of a pull: clears its backoff after a success, or extends it after a failure."""
        if self._running.get(reference) is flight:
            del self._running[reference]
        if flight.task.cancelled():
            PULLS.labels("cancelled").inc()
            if flight.refusal is None:
                return
        error = flight.error()
        if error is None:
            self._failed.pop(reference, None)
            return
        if isinstance(error, CloudlessError):
            before = self._failed.get(reference)
            lately = before is not None and self._now_s() < before.until_s + _FORGOTTEN_S
            times = before.times + 1 if before is not None and lately else 1
            if len(self._failed) >= _FAILURES_KEPT:
                self._failed.clear()
            pause_s = short_s = _transient_pause_s(times)
            if limit_s := _LASTING_PAUSES_S_MAX.get(error.reason):
                times = times if before is not None and before.error.reason == error.reason else 1
                pause_s = exponential_delay(times - 1, first=_LASTING_PAUSE_S, limit=limit_s)
            self._failed[reference] = _Failed(error, times, self._now_s() + pause_s, self._now_s() + short_s)

    async def _run(self, reference: Reference, progress: Progress) -> Image:
        """Waits for a free slot, pulls the image, and records the outcome in the metrics and the log."""
        progress.step = "Waiting for other pulls"
        async with self._slots:
            progress.step = "Contacting the registry"
            started_s = self._now_s()
            try:
                image = await self._pull(reference, progress)
            except CloudlessError as error:
                PULLS.labels("failed").inc()
                log.warning("image.pull_failed", image=str(reference), reason=error.reason, cause=error.message)
                raise
            finally:
                for source, count in progress.pulled.items():
                    PULLED_BYTES.labels(source).inc(count)
            took_s = self._now_s() - started_s
            PULLS.labels("pulled").inc()
            PULL_SECONDS.observe(took_s)
            log.info(
                "image.pulled",
                image=image.reference,
                digest=image.digest,
                bytes=progress.pulled.total(),
                sources=dict(progress.pulled),
                from_nodes=list(image.from_nodes),
                seconds=round(took_s, 3),
            )
            return image
