"""Decides how long a node may run its assignments, without relying on a battery-backed clock.

Trusted time is the last time received from a coordinator, plus the time elapsed since on the boot clock, which includes
suspend. While the agent has trusted time, a jump of the wall clock neither expires nor extends a lease. After a
restart:

- In the same boot, the saved trusted time advances by the boot clock.
- After a reboot, trusted time is the latest of the wall clock, the saved trusted time plus the uptime, and the lease's
  issue time. With a correct wall clock, the time that the device was off counts. With a clock that is behind it does
  not: each power-off extends the leases by its duration, and by the time since the last save. A wall clock that is
  ahead at a reboot expires leases early.
- A lease that fences a volume must never be extended. Without a running hardware clock, it ends with the boot.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from cloudless.core.model import Assignment
from cloudless.core.nodes.leases import lease_ms, renewal_ms

LEASE_EXPIRED: Final = "LeaseExpired"
REMOVED_LEASE_MS: Final = 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class Lease:
    """Holds a coordinator's lease on one set of assignments, with a verified signature. Times are the coordinator's
    wall clock; `digest` is the SHA-256 of the assignments as sent. `signed` is the SignedLease, as proof to others."""

    revision: int
    digest: bytes
    issued_at_ms: int
    expires_at_ms: int
    signed: bytes = field(default=b"", compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class TimePoint:
    """Holds the trusted time at one reading of the boot clock. `boot_id` is empty if the device provides none."""

    trusted_ms: int
    boottime_ms: int
    boot_id: str = ""

    def at(self, boottime_ms: int) -> int:
        """Returns the trusted time at another moment of the same boot."""
        return self.trusted_ms + max(0, boottime_ms - self.boottime_ms)


def resumed(lease: Lease, saved: TimePoint | None, *, wall_ms: int, boottime_ms: int, boot_id: str) -> TimePoint:
    """Returns the trusted time at agent start, by the rules in the module docstring."""
    if saved is None:
        trusted_ms = wall_ms
    elif boot_id and saved.boot_id == boot_id:
        trusted_ms = saved.at(boottime_ms)
    else:
        uptime_ms = boottime_ms if boot_id else 0
        trusted_ms = max(wall_ms, saved.trusted_ms + uptime_ms)
    return TimePoint(max(trusted_ms, lease.issued_at_ms), boottime_ms, boot_id)


def rebooted(saved: TimePoint | None, *, boot_id: str) -> bool:
    """Returns whether the device has rebooted since `saved`; False if unknown."""
    return saved is not None and bool(saved.boot_id and boot_id) and saved.boot_id != boot_id


def is_of_earlier_boot(lease: Lease, time: TimePoint) -> bool:
    """Returns whether the lease was issued no later than this boot began, by the trusted time."""
    return lease.issued_at_ms <= time.trusted_ms - time.boottime_ms


def ends_at_ms(lease: Lease, assignment: Assignment) -> int:
    """Returns the trusted time at which the replica's lease expires."""
    return min(lease.expires_at_ms, lease.issued_at_ms + lease_ms(assignment.spec))


def of_removed_node(lease: Lease) -> Lease:
    """Returns the shortened lease of a node that was removed while it was away. A long lease is for an outage of the
    coordinators; the replicas of a removed node run elsewhere. It does not end at once, because a restored fabric may
    just be too old to know the node."""
    return replace(lease, expires_at_ms=min(lease.expires_at_ms, lease.issued_at_ms + REMOVED_LEASE_MS))


def expired(lease: Lease, assignment: Assignment, *, now_ms: int) -> bool:
    """Returns whether the replica's lease has expired at this trusted time. A replica that is already stopping is
    exempt."""
    return not assignment.stopping and now_ms >= ends_at_ms(lease, assignment)


def next_end_ms(lease: Lease, assignments: Iterable[Assignment], *, now_ms: int) -> int | None:
    """Returns the trusted time of the next lease expiry, or None."""
    ends = (ends_at_ms(lease, assignment) for assignment in assignments if not assignment.stopping)
    return min((end for end in ends if end > now_ms), default=None)


def worth_saving(saved: Lease, lease: Lease, assignments: Iterable[Assignment]) -> bool:
    """Returns whether a lease is newer than the saved lease by at least half the renewal interval."""
    interval_ms = renewal_ms(assignments)
    return interval_ms is not None and lease.issued_at_ms - saved.issued_at_ms >= interval_ms // 2
