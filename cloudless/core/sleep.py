"""Defines scale to zero as immutable domain objects. The classes mirror `proto/cloudless/api/v1/sleep.proto`."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.syntax.quantity import QuantityError, parse_duration

SLEEP: Final = "sleep"  # the reason in `stopped_by`; never beside another
SLEEP_AFTER: Final = "cloudless.dev/sleep-after"  # annotation: the time without traffic
SLEEP_SCHEMA: Final = 17
AFTER_MS_DEFAULT: Final = 15 * 60_000
AFTER_MS_MIN: Final = 1_000
AFTER_MS_MAX: Final = 720 * 3_600_000
AFTER_REMEDY: Final = "use a duration from 1s to 720h, such as 15m"
WAKE_TIMEOUT_S: Final = 120.0  # Linux gives up a connection attempt after about 130 s


class SleepPhase(StrEnum):
    AWAKE = "Awake"
    CLOSING = "Closing"
    ASLEEP = "Asleep"
    WAKING = "Waking"


DORMANT: Final = (SleepPhase.CLOSING, SleepPhase.ASLEEP)  # a connection must ask for a wake-up


@quick_frozen
class WorkloadSleep:
    phase: SleepPhase | None = None
    epoch: int = 0
    members: tuple[str, ...] = ()
    generation: int = 0
    nodes: tuple[str, ...] = ()
    obstacle: str = ""


@quick_frozen
class ServiceSleep:
    phase: SleepPhase | None = None
    epoch: int = 0
    members: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    images: tuple[str, ...] = ()


def parse_after_ms(text: str) -> int:
    """Parses the value of `SLEEP_AFTER`; returns 0 if it is not valid."""
    try:
        after_ms = parse_duration(text)
    except QuantityError:
        return 0
    return after_ms if AFTER_MS_MIN <= after_ms <= AFTER_MS_MAX else 0
