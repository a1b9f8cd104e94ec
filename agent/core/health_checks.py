"""Implements the rules of a Docker health check, as in `daemon/health.go` of Moby. It is pure.

A container is *starting* until its first result counts, *healthy* after any success, and *unhealthy* after `retries`
failures in a row. Each interval runs from the end of one check, or from the container's start, to the next check.
"""

from collections.abc import Mapping
from typing import Final

from cloudless.core.spec import HealthCheck
from cloudless.core.violations import DURATION_MS_MAX

UNHEALTHY: Final = "Unhealthy"
DEFAULTS: Final = HealthCheck(interval_ms=30_000, timeout_ms=30_000, start_interval_ms=5_000, retries=3)

_SHELL: Final = ("/bin/sh", "-c")
_NS_PER_MS: Final = 1_000_000


def of_image(config: Mapping[str, object]) -> HealthCheck | None:
    """Parses the HEALTHCHECK of an image's untrusted configuration. The result has no command if its test is NONE."""
    stated = config.get("Healthcheck")
    if not isinstance(stated, Mapping):
        return None
    kind, *words = _words(stated.get("Test")) or ("NONE",)
    prefix = {"CMD": (), "CMD-SHELL": _words(config.get("Shell")) or _SHELL}.get(kind)

    def milliseconds(key: str) -> int:
        """Returns the duration under `key`, converted from ns, rounded up and capped."""
        return min(-(-_number(stated.get(key)) // _NS_PER_MS), DURATION_MS_MAX)

    return HealthCheck(
        command=(*prefix, *words) if prefix is not None and words else (),
        interval_ms=milliseconds("Interval"),
        timeout_ms=milliseconds("Timeout"),
        start_period_ms=milliseconds("StartPeriod"),
        start_interval_ms=milliseconds("StartInterval"),
        retries=_number(stated.get("Retries")),
    )


def _words(value: object) -> tuple[str, ...]:
    """Returns a list of strings as a tuple; empty for any other value."""
    return tuple(value) if isinstance(value, list) and all(isinstance(word, str) for word in value) else ()


def _number(value: object) -> int:
    """Returns the value if it is a positive integer, else 0."""
    return value if type(value) is int and value > 0 else 0


def effective(stated: HealthCheck | None, image: HealthCheck | None) -> HealthCheck | None:
    """Returns the check with each field from the manifest, else the image, else Docker's default; None if nothing is
    checked."""
    if stated is None:
        return None
    image = image or HealthCheck()
    if not (command := stated.command or image.command):
        return None
    return HealthCheck(
        command=command,
        interval_ms=stated.interval_ms or image.interval_ms or DEFAULTS.interval_ms,
        timeout_ms=stated.timeout_ms or image.timeout_ms or DEFAULTS.timeout_ms,
        start_period_ms=stated.start_period_ms or image.start_period_ms,
        start_interval_ms=stated.start_interval_ms or image.start_interval_ms or DEFAULTS.start_interval_ms,
        retries=stated.retries or image.retries or DEFAULTS.retries,
    )


def is_starting_up(check: HealthCheck, *, healthy: bool | None, age_ms: int) -> bool:
    """Returns whether the start period applies: failures do not count, and checks follow `start_interval_ms`."""
    return healthy is None and age_ms < check.start_period_ms


def delay_ms(check: HealthCheck, *, healthy: bool | None, age_ms: int) -> int:
    """Returns the time until the next check."""
    return check.start_interval_ms if is_starting_up(check, healthy=healthy, age_ms=age_ms) else check.interval_ms
