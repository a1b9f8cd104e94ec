"""Parses durations and instants of ISO 8601, for timers and FEEL. Invalid text gives None."""

from __future__ import annotations

import calendar
import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Final, NamedTuple, TypeVar

from cloudless.core.syntax import cron

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_N: Final = "([0-9]{1,15})"
_DURATION: Final = re.compile(
    rf"(-?)P(?!$)(?:{_N}Y)?(?:{_N}M)?(?:{_N}W)?(?:{_N}D)?"
    rf"(?:T(?!$)(?:{_N}H)?(?:{_N}M)?(?:{_N}(?:[.,]([0-9]{{0,18}}))?S)?)?"
)
_DATE: Final = re.compile(r"([0-9]{4})-([0-9]{2})-([0-9]{2})")
_TIME: Final = re.compile(
    r"([0-9]{2}):([0-9]{2})(?::([0-9]{2})(?:\.([0-9]{1,18}))?)?"
    r"([Zz]|[-+][0-9]{2}:[0-5][0-9])?(?:@([\w/+-]{1,64})|\[([\w/+-]{1,64})\])?"
)
_Day = TypeVar("_Day", bound=date)


class Duration(NamedTuple):
    months: int
    microseconds: int
    calendar: bool  # it names years or months


def duration(text: str) -> Duration | None:
    if (found := _DURATION.fullmatch(text)) is None:
        return None
    years, months, weeks, days, hours, minutes, seconds = (int(group or 0) for group in found.groups()[1:8])
    seconds += (((weeks * 7 + days) * 24 + hours) * 60 + minutes) * 60
    sign = -1 if found[1] else 1
    microseconds = seconds * 10**6 + _microseconds(found[9])
    return Duration(sign * (years * 12 + months), sign * microseconds, bool(found[2] or found[3]))


def _microseconds(fraction: str | None) -> int:
    return int((fraction or "")[:6].ljust(6, "0"))


def day(text: str) -> date | None:
    try:
        return date(*map(int, found.groups())) if (found := _DATE.fullmatch(text)) else None
    except ValueError:
        return None


def time_of_day(text: str) -> time | None:
    """Parses a time, also with an offset, FEEL's `@Europe/Berlin`, or Java's `+01:00[Europe/Berlin]`, whose offset
    counts."""
    if (found := _TIME.fullmatch(text)) is None or (found[5] and found[6]):
        return None
    try:
        name = found[6] or found[7]
        zone = _offset(found[5]) if found[5] else None
        if name:
            named = cron.zone_of(name)
            zone = zone or named
        return time(int(found[1]), int(found[2]), int(found[3] or 0), _microseconds(found[4]), zone)
    except ValueError:
        return None


def _offset(text: str) -> tzinfo:
    """Returns the fixed zone of `Z` or `+HH:MM`, and raises ValueError beyond 18 hours."""
    minutes = 0 if text in "Zz" else int(text[1:3]) * 60 + int(text[4:])
    if minutes > 18 * 60:
        raise ValueError("no such offset")
    return timezone(timedelta(minutes=-minutes if text[0] == "-" else minutes))


def instant(text: str) -> datetime | None:
    """Parses a date and time, which has no zone if the text names none."""
    first, second = day(text[:10]), time_of_day(text[11:])
    return datetime.combine(first, second) if first and second is not None and text[10] in "Tt" else None


def add_months(start: _Day, months: int) -> _Day:
    """Adds months to a date; January 31 and one month is the last day of February. Raises OverflowError."""
    year, month = divmod(start.year * 12 + start.month - 1 + months, 12)
    if not 1 <= year <= 9999:
        raise OverflowError("the year is out of range")
    return start.replace(year=year, month=month + 1, day=min(start.day, calendar.monthrange(year, month + 1)[1]))


def seconds_text(microseconds: int) -> str:
    """Returns the microseconds as decimal seconds without trailing zeros or a unit."""
    return f"{Decimal(microseconds).scaleb(-6).normalize():f}"
