"""Computes when timers are due. Months and cron expressions are in UTC, unless a cycle begins in another zone."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from cronsim import CronSim, CronSimError

from cloudless.core.spec import Schedule
from cloudless.core.syntax import cron, quantity
from cloudless.workflow.engine.model.graph import Timer
from cloudless.workflow.expressions import iso8601
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.iso8601 import EPOCH, Duration

_CHARS_MAX: Final = 256
_MILLISECOND: Final = timedelta(milliseconds=1)
_MONTH_US_MAX: Final = 31 * 86_400 * 10**6
_REPEATING: Final = re.compile(r"R(-1|[0-9]{0,9})/(?:(.+)/)?(P[^/]*)")
CHECKED_FROM_MS: Final = 1_800_000_000_000  # any time of this century
_EXPECTED: Final = {
    Timer.AFTER: "a duration such as 90s, 2d or PT15M",
    Timer.UNTIL: "a time with its offset, such as 2030-01-31T09:00:00Z",
    Timer.CYCLE: "a repeating interval such as R3/PT10M, or a cron expression such as 0 0 9 * * MON-FRI",
}


def check(timer: Timer, value: Any) -> None:
    """Raises ExpressionError for a constant that is no such timer. Compilers call it."""
    due_ms(timer, value, since_ms=CHECKED_FROM_MS, fired=0)


def duration_ms(text: str) -> int:
    """Parses a duration into milliseconds. Raises ExpressionError if it is negative or depends on the calendar."""
    check(Timer.AFTER, text)
    duration = _duration(text.strip())
    if duration is None or duration.months or duration.microseconds < 0:
        raise ExpressionError("the duration cannot be negative, or name months or years; use days")
    return duration.microseconds // 1000


def due_ms(timer: Timer, value: object, *, since_ms: int, fired: int) -> int | None:
    """Returns when a timer that has fired `fired` times is due next, counted from `since_ms`; None: never again. Raises
    ExpressionError for a value that is no such timer."""
    if not isinstance(value, str) or len(value) > _CHARS_MAX:
        raise _invalid(timer)
    try:
        text, since = value.strip(), EPOCH + since_ms * _MILLISECOND
        if timer is Timer.CYCLE:
            due = _repeating(text, since, fired) if text.startswith("R") else _cron(text, since)
        elif timer is Timer.UNTIL:
            due = _instant(text, timer)
        elif (duration := _duration(text)) is not None:
            due = _after(since, duration)
        else:
            raise _invalid(timer)
        if due is None or (fired and timer is not Timer.CYCLE):
            return None
        return max((due.astimezone(UTC) - EPOCH) // _MILLISECOND, 0)
    except OverflowError:
        raise ExpressionError("the time is outside the years 1 to 9999") from None


def _invalid(timer: Timer) -> ExpressionError:
    return ExpressionError(f"the value is not {_EXPECTED[timer]}")


def _duration(text: str) -> Duration | None:
    """Parses an ISO 8601 duration or an age such as `2h`, and returns None if it is neither."""
    try:
        return iso8601.duration(text.upper()) or Duration(0, quantity.parse_age(text) * 1000, False)
    except quantity.QuantityError:
        return None


def _instant(text: str, timer: Timer) -> datetime:
    """Parses an ISO 8601 instant, and raises the timer's error if it is invalid or has no zone."""
    found = iso8601.instant(text)
    if found is None or found.tzinfo is None:
        raise _invalid(timer)
    return found


def _after(start: datetime, duration: Duration, times: int = 1) -> datetime:
    """Adds a duration `times` times. Whole days follow the clock of the zone, so a daily timer keeps its hour."""
    rest = timedelta(microseconds=duration.microseconds * times)
    start = iso8601.add_months(start, duration.months * times)
    if duration.microseconds % (86_400 * 10**6):
        return start.astimezone(UTC) + rest
    return (start + rest).astimezone(UTC)


def _repeating(text: str, since: datetime, fired: int) -> datetime | None:
    """Returns the next due time of `R[count]/[start/]period`, or None. With a start, it is due then, even if that has
    passed, and whole periods later."""
    found = _REPEATING.fullmatch(text)
    period = found and iso8601.duration(found[3])
    if found is None or not period:
        raise _invalid(Timer.CYCLE)
    if not period.months and period.microseconds < 1000:
        raise ExpressionError("the period of a cycle must be at least one millisecond")
    start = _instant(found[2], Timer.CYCLE) if found[2] else None
    if found[1] not in ("", "-1") and fired >= int(found[1]):
        return None
    if start is None:
        return _after(since, period)
    if not fired:
        return start
    longest = timedelta(microseconds=period.months * _MONTH_US_MAX + period.microseconds)
    times = 1
    while (due := _after(start, period, times)) <= since:
        times += max((since - due) // longest - 1, 1)
    return due


def _cron(text: str, since: datetime) -> datetime | None:
    """Returns the next match of a cron expression. Six fields are Spring's, as Camunda reads them: seconds come first,
    and both day fields must match."""
    if len(text.split()) != 6:
        if cron.problem(text) is not None:
            raise _invalid(Timer.CYCLE)
        due = cron.next_due(Schedule(cron=text), (since - EPOCH) // _MILLISECOND)
        return None if due is None else EPOCH + due * _MILLISECOND
    try:
        times = CronSim(text.replace("?", "*"), since)
        times.day_and = True
        found = next(times, None)
    except (CronSimError, TypeError, AssertionError):  # the last two for a step after L or #
        raise _invalid(Timer.CYCLE) from None
    if found is None:
        raise ExpressionError("the cron expression never matches")
    return found
