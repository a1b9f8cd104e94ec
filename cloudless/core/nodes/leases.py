"""Computes how long a node may run a replica without contact with a coordinator (`leaseDuration`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cloudless.core.model import Assignment
from cloudless.core.spec import WorkloadSpec

LEASE_MS: Final = 30 * 24 * 3_600_000  # the default, which outlasts an outage of the coordinators during a holiday
EARLIER_LEASE_MS: Final = 24 * 3_600_000  # the default of earlier releases, which stored workloads keep
LEASE_MS_MIN: Final = 10_000
LEASE_MS_MAX: Final = 90 * 24 * 3_600_000

RENEWAL_MS_MIN: Final = 30_000
RENEWAL_MS_MAX: Final = 3_600_000


def lease_ms(spec: WorkloadSpec) -> int:
    """Returns the lease duration of a workload's replicas, clamped to the bounds. Workloads stored before leases
    existed get the earlier default."""
    stated = spec.disruption.lease_duration_ms
    return min(max(stated, LEASE_MS_MIN), LEASE_MS_MAX) if stated > 0 else EARLIER_LEASE_MS


def renewal_ms(assignments: Iterable[Assignment]) -> int | None:
    """Returns how often a connected node's assignments are renewed: a tenth of their shortest lease, clamped to between
    30 s and one hour, and to a third of that lease. Returns None if no replica has a lease that could expire."""
    shortest_ms = min(
        (lease_ms(assignment.spec) for assignment in assignments if not assignment.stopping), default=None
    )
    if shortest_ms is None:
        return None
    return min(max(shortest_ms // 10, RENEWAL_MS_MIN), RENEWAL_MS_MAX, shortest_ms // 3)
