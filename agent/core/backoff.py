"""Computes exponential backoff delays. The caller supplies the randomness."""

from dataclasses import dataclass
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.core.spec import Backoff

# Delays vary randomly by up to this fraction, so that simultaneous failures do not retry simultaneously.
JITTER_SHARE: Final = 0.2


@dataclass(frozen=True, slots=True)
class Delays:
    """Describes delays that double from `initial_ms` up to `max_ms`. A run that lasts `reset_ms` resets the failure
    count."""

    initial_ms: int = 1_000
    max_ms: int = 300_000
    reset_ms: int = 600_000


DEFAULT: Final = Delays()


def from_spec(backoff: Backoff) -> Delays:
    """Returns the delays of a restart policy. Fields that are 0 take the default (1 s, 5 min, 10 min)."""
    initial = backoff.initial_ms if backoff.initial_ms > 0 else DEFAULT.initial_ms
    return Delays(
        initial_ms=initial,
        max_ms=max(initial, backoff.max_ms or DEFAULT.max_ms),
        reset_ms=backoff.reset_ms or DEFAULT.reset_ms,
    )


def delay_ms(delays: Delays, *, failures: int, jitter: float) -> int:
    """Returns the delay after `failures` consecutive failures (1 or more). `jitter` in [0, 1) varies it uniformly by up
    to 20 %, capped at `max_ms`."""
    doubled = exponential_delay(failures - 1, first=delays.initial_ms, limit=delays.max_ms)
    least, most = doubled * (1 - JITTER_SHARE), min(doubled * (1 + JITTER_SHARE), delays.max_ms)
    return max(1, round(least + (most - least) * jitter))
