"""Holds processes to a CPU share without a cgroup, by letting them run for only a part of each period."""

from dataclasses import dataclass
from typing import Final

PERIOD_MS: Final = 200
_DEBT_MS: Final = 2_000  # an excess is paid back for at most this long, so that a burst does not stall replicas
_TICK_MS: Final = 10  # the resolution of the kernel's CPU counters
_OWNER_BUSY: Final = 0.8  # of all cores
_BESIDE_BUSY_OWNER: Final = 0.02


@dataclass(frozen=True, slots=True)
class DutyCycle:
    run_ms: float = PERIOD_MS  # of the next period
    credit_ms: float = 0.0  # CPU time that is lent and not used; negative: used beyond the share
    cores: float = 0.0  # that the processes use while they run, smoothed


def allowed_millis(*, lent_millis: int, device_millis: int, owner_load: float) -> int:
    """Returns the milli-CPUs that replicas may use: the lent ones, or far fewer beside a busy owner. `owner_load`: the
    part of all cores that programs of normal priority use. Even the lowest autogroup has 1.5 % of a session's weight,
    which adds up with the number of replicas, so they are capped together."""
    return min(lent_millis, round(device_millis * _BESIDE_BUSY_OWNER)) if owner_load >= _OWNER_BUSY else lent_millis


def advance(cycle: DutyCycle, *, lent_millis: int, used_ms: float, ran_ms: float, elapsed_ms: float) -> DutyCycle:
    """Returns the cycle after a period of `elapsed_ms`, in which the processes ran for `ran_ms` and used `used_ms` of
    CPU."""
    lent = lent_millis / 1000
    credit_ms = cycle.credit_ms + lent * elapsed_ms - used_ms
    credit_ms = min(max(credit_ms, -lent * _DEBT_MS - 4 * _TICK_MS), lent * PERIOD_MS + _TICK_MS)
    weight = min(1.0, ran_ms / PERIOD_MS) / 2  # a short run says little, because of the counters' resolution
    cores = cycle.cores + weight * (used_ms / ran_ms - cycle.cores) if ran_ms else cycle.cores
    allowed_ms = (credit_ms + lent * PERIOD_MS) / max(cores, lent)
    return DutyCycle(min(max(allowed_ms, 0.0), PERIOD_MS), credit_ms, cores)
