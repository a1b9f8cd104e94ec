"""Keeps one place current with the outbox. Segments, bases and deletions are separate jobs, so that neither a large
base nor a bucket that refuses deletions delays the log."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import wait_for_event
from cloudless.backups.control_plane.parts import Part, RecoveryCopy
from cloudless.coordinator.recovery.copies import plan
from cloudless.coordinator.recovery.copies.chain import Chain
from cloudless.coordinator.recovery.copies.places import Place
from cloudless.errors import CloudlessError

PATIENCE_MS: Final = 30_000  # a failure or an absence is acted on after this time
_LIST_INTERVAL_MS: Final = 5 * 60_000  # notices files that were deleted at the place
_FILES_AT_ONCE: Final = 64

log = structlog.get_logger(__name__)


class Job:
    """Repeats a step while it finds work, when woken, and after a failure. Event loop only."""

    def __init__(self, what: str, step: Callable[[], Awaitable[bool]], clock: Clock, *, retry_s_max: float) -> None:
        self.woken = asyncio.Event()
        self.cause = ""  # why the last step failed
        self._what, self._step, self._clock = what, step, clock
        self._backoff = Backoff(first_s=1.0, max_s=retry_s_max)
        self._failing_since_ms = 0

    @property
    def failure(self) -> str:
        """Returns the cause if the step has failed for `PATIENCE_MS`, else ""."""
        lasting = self.cause and self._clock.monotonic_ms() - self._failing_since_ms >= PATIENCE_MS
        return f"{self._what}: {self.cause}" if lasting else ""

    async def run(self) -> None:
        """Runs the step forever, waiting when it has no work and backing off when it fails."""
        warned = False
        while True:
            self.woken.clear()
            try:
                worked = await self._step()
            except (CloudlessError, OSError) as error:
                if not self.cause:
                    self._failing_since_ms = self._clock.monotonic_ms()
                self.cause = "".join(filter(str.isprintable, str(error)[:500])) or type(error).__name__
                if self.failure and not warned:
                    log.warning("recovery_copy.failing", cause=self.failure)
                    warned = True
                await asyncio.sleep(self._backoff.fail())
                continue
            self.cause, warned = "", False
            self._backoff.reset()
            if not worked:
                await wait_for_event(self.woken, PATIENCE_MS / 1000)


class Mirror:
    """Keeps one place current. Event loop only. `copy` is the place's newest copy of the chain, if it has one."""

    def __init__(
        self, name: str, place: Place, chain: Chain, writer: Callable[[], plan.Writer], clock: Clock, *, shared: bool
    ) -> None:
        self.copy: RecoveryCopy | None = None
        self.current_at_ms = 0  # the copy holds every write that was acknowledged before this time
        self._place, self._chain, self._writer, self._clock, self._shared = place, chain, writer, clock, shared
        self._held: dict[str, int] | None = None  # None: not listed yet
        self._list_at_ms = 0  # monotonic
        self._log = Job(name, self._send_segments, clock, retry_s_max=10.0)
        self._base = Job(name, self._send_base, clock, retry_s_max=30.0)
        self._pruning = Job(name, self._prune, clock, retry_s_max=300.0)

    @property
    def failure(self) -> str:
        return self._log.failure or self._base.failure or self._pruning.failure

    @property
    def size_bytes(self) -> int:
        return sum((self._held or {}).values())

    async def run(self) -> None:
        """Runs the jobs for segments, bases and deletions concurrently, until cancelled."""
        async with asyncio.TaskGroup() as group:
            for job in (self._log, self._base, self._pruning):
                group.create_task(job.run())

    def wake(self) -> None:
        for job in (self._log, self._base, self._pruning):
            job.woken.set()

    def list_again(self) -> None:
        """Makes the mirror list the place's files again, and wakes its jobs."""
        self._list_at_ms = 0
        self.wake()

    def confirm(self, index: int) -> None:
        """Marks the copy as current now if it reaches `index`, the fabric's last entry."""
        if self.copy is not None and self.copy.index >= index and not self._log.cause:
            self.current_at_ms = self._clock.now_ms()

    async def _send_segments(self) -> bool:
        """Refreshes the place's listing if due, sends missing segments, and returns whether it sent any."""
        if self._held is None or self._log.cause or self._clock.monotonic_ms() >= self._list_at_ms:
            listed = await self._place.sizes()
            self._list_at_ms = self._clock.monotonic_ms() + _LIST_INTERVAL_MS
            self._holds(listed)
        if (base := self._chain.base) is None:
            return False
        return await self._put(plan.missing_segments(self._chain.files, base, self._held or {})[:_FILES_AT_ONCE])

    async def _send_base(self) -> bool:
        """Uploads the chain's base if the place is ready for it, and returns whether it did."""
        base = self._chain.base
        return base is not None and plan.ready_for_base(base, self._held or {}) and await self._put([base])

    async def _put(self, wanted: list[Part]) -> bool:
        """Uploads the parts and records them as held, and returns whether there were any."""
        if files := [self._chain.files[part] for part in wanted]:
            await self._place.put(self._chain.directory, files)
            self._holds((self._held or {}) | {file.name: file.size_bytes for file in files})
        return bool(files)

    async def _prune(self) -> bool:
        """Deletes a batch of surplus files from the place, and returns whether there were any."""
        found = plan.surplus(self._held or {}, self._writer(), now_ms=self._clock.now_ms(), shared=self._shared)
        if names := found[:_FILES_AT_ONCE]:
            await self._place.delete(names)
            self._holds({name: size for name, size in (self._held or {}).items() if name not in names})
        return bool(names)

    def _holds(self, held: dict[str, int]) -> None:
        """Records the files that the place holds, and wakes the jobs."""
        self._held, self.copy = held, plan.copy_in(held, self._chain.id)
        self.current_at_ms = max(self.current_at_ms, self.copy.at_ms) if self.copy is not None else 0
        self.wake()
