"""Enforces the node's leases on its replicas. The rules are in `core.nodes.leases`.

It maintains trusted time, reports which replicas may not run, and wakes when that changes. Trusted time is saved
periodically, so a device without a battery-backed clock resumes from it after a reboot. Saves are frequent at first and
then rare, to limit flash wear.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.agent.core import leases as rules
from cloudless.agent.core.leases import Lease, TimePoint
from cloudless.agent.state.signed_assignments import VerifiedAssignments
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import wait_for_event
from cloudless.core.model import Assignment

log = structlog.get_logger(__name__)

# The event loop's clock stops during suspend, so leases are also checked periodically.
_POLL_INTERVAL_S: Final = 15.0
_POLL_INTERVAL_S_MIN: Final = 0.01
_SAVE_DELAY_MS_MIN: Final = 15_000
_SAVE_DELAY_MS_MAX: Final = 600_000

EXPIRED = Gauge("cloudless_replicas_lease_expired", "Replicas that may not run because their lease has expired.")


def boottime_ms() -> int:
    """Returns the milliseconds since boot, including suspend. The fallback, the monotonic clock, may exclude it."""
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return time.clock_gettime_ns(clock) // 1_000_000


def hardware_clock_ms() -> int:
    """Returns the time of the real-time clock, or 0 without one. One without a battery starts from a date long past."""
    try:
        return int(Path("/sys/class/rtc/rtc0/since_epoch").read_text()) * 1000
    except OSError, ValueError:
        return 0


class LeaseTracker:
    """Tracks the node's lease and trusted time; one per supervisor. `boottime` is a clock like `boottime_ms`, and
    `boot_id` identifies this boot. `hardware_ms` is as `hardware_clock_ms`; None: the clock is known to run. Event loop
    only.

    Nothing expires before the first lease.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        boottime: Callable[[], int] | None = None,
        boot_id: str = "",
        hardware_ms: int | None = None,
    ) -> None:
        self._hardware_ms = hardware_ms
        self.lease: Lease | None = None
        self.rebooted = False  # the device has rebooted since the agent last ran
        self._clock = clock
        self._boottime = boottime or clock.monotonic_ms
        self._boot_id = boot_id
        self._saved: Lease | None = None  # the newest lease in the journal; None: see `saved`
        self._time = TimePoint(0, 0)
        self._changed = asyncio.Event()
        self._expired: tuple[str, ...] = ()
        self._saved_at_ms = self._boottime()
        self._save_delay_ms = 0  # the first save is immediate

    def resume(self, lease: Lease | None, saved: TimePoint | None) -> None:
        """Restores the journaled lease and time. Call once, before any other method."""
        self.lease = self._saved = lease
        self.rebooted = rules.rebooted(saved, boot_id=self._boot_id)
        if lease is not None:
            self._time = rules.resumed(
                lease,
                saved,
                wall_ms=self._clock.now_ms(),
                boottime_ms=self._boottime(),
                boot_id=self._boot_id,
            )

    def take(self, lease: Lease | None) -> None:
        """Adopts a lease just received from a coordinator, and sets trusted time to its issue time."""
        self.lease = lease
        if lease is not None:
            self._time = TimePoint(lease.issued_at_ms, self._boottime(), self._boot_id)
        self._changed.set()

    def shorten(self) -> None:
        """Shortens the lease to that of a removed node. Call it when a coordinator answers that the node is no
        member."""
        if self.lease is not None:
            self.lease = rules.of_removed_node(self.lease)
            self._changed.set()

    def covers(self, granted: VerifiedAssignments | None) -> bool:
        """Returns whether the journal already has this set, signed or not, so that only its lease is new."""
        if granted is None:
            return self.lease is None
        return self.renewed_by(granted.lease) and self._saved is not None and self._saved.digest == granted.lease.digest

    def renewed_by(self, lease: Lease) -> bool:
        """Returns whether this is a lease on the node's current assignments."""
        return self.lease is not None and self.lease.digest == lease.digest

    def worth_saving(self, lease: Lease, assignments: Iterable[Assignment]) -> bool:
        """Returns whether a renewal is far enough ahead of the saved lease to justify a write. A flapping link brings a
        renewal with each reconnect."""
        saved = self._saved
        return saved is None or self._has_unknown_age(saved) or rules.worth_saving(saved, lease, assignments)

    def _has_unknown_age(self, lease: Lease) -> bool:
        """Returns whether the device was off for an unknown time since the lease was issued."""
        stood_still = self._hardware_ms is not None and self._hardware_ms < lease.issued_at_ms
        return stood_still and rules.is_of_earlier_boot(lease, self._time)

    def saved(self, lease: Lease | None) -> None:
        """Records the lease that the journal holds. None: the journaled set is unsigned, or unknown."""
        self._saved = lease

    def now_ms(self) -> int:
        """Returns the trusted time, which means nothing without a lease."""
        return self._time.at(self._boottime())

    def expired(self, assignment: Assignment) -> bool:
        """Returns whether the lease forbids this replica to run now."""
        if self.lease is None:
            return False
        if assignment.fails_over and not assignment.stopping and self._has_unknown_age(self.lease):
            return True
        return rules.expired(self.lease, assignment, now_ms=self.now_ms())

    async def run(
        self,
        assignments: Callable[[], Iterable[Assignment]],
        on_change: Callable[[], None],
        save: Callable[[TimePoint], Awaitable[None]],
    ) -> None:
        """Calls `on_change` when the set of expired replicas changes, and saves trusted time periodically. Runs until
        cancelled, then saves once more."""
        try:
            while True:
                self._changed.clear()
                self._check_expiry(assignments(), on_change)
                await self._save_if_due(save)
                await wait_for_event(self._changed, self._delay_s(assignments()))
        finally:
            await self._save(save)

    def _check_expiry(self, assignments: Iterable[Assignment], on_change: Callable[[], None]) -> None:
        """Updates the set of replicas with expired leases, and logs and signals any change."""
        now = tuple(sorted(item.replica_id for item in assignments if self.expired(item)))
        if now == self._expired:
            return
        lapsed, renewed = sorted(set(now) - set(self._expired)), sorted(set(self._expired) - set(now))
        self._expired = now
        EXPIRED.set(len(now))
        if lapsed:
            log.warning(
                "lease.expired",
                replicas=lapsed,
                cause="no coordinator has renewed their lease in time",
                remedy="they restart when a coordinator is reachable; see disruption.leaseDuration",
            )
        if renewed:
            log.info("lease.renewed", replicas=renewed)
        on_change()

    def _delay_s(self, assignments: Iterable[Assignment]) -> float:
        """Returns the time until the next check: that of the next expiry, at most the poll interval."""
        if self.lease is None:
            return _POLL_INTERVAL_S
        now_ms = self.now_ms()
        ends_ms = rules.next_end_ms(self.lease, assignments, now_ms=now_ms)
        if ends_ms is None:
            return _POLL_INTERVAL_S
        return min(max((ends_ms - now_ms) / 1000, _POLL_INTERVAL_S_MIN), _POLL_INTERVAL_S)

    async def _save_if_due(self, save: Callable[[TimePoint], Awaitable[None]]) -> None:
        """Saves the time point if the save delay has passed since the last save."""
        if self._boottime() - self._saved_at_ms >= self._save_delay_ms:
            await self._save(save)

    async def _save(self, save: Callable[[TimePoint], Awaitable[None]]) -> None:
        """Persists the current time point if there is a lease, and doubles the delay to the next save."""
        if self.lease is None:
            return
        self._saved_at_ms = self._boottime()
        self._save_delay_ms = min(max(2 * self._save_delay_ms, _SAVE_DELAY_MS_MIN), _SAVE_DELAY_MS_MAX)
        try:
            await save(TimePoint(self.now_ms(), self._saved_at_ms, self._boot_id))
        except OSError as error:  # the next save may succeed; until then a reboot starts from an older time
            log.warning("journal.write_failed", file="clock", cause=str(error))
