"""Defines FEEL's functions of dates, times and durations. `now` and `today` are the interpreter's."""

from __future__ import annotations

import calendar
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Final

from cloudless.core.syntax import cron
from cloudless.workflow.expressions import iso8601
from cloudless.workflow.expressions.feel.builtin import builtin, require
from cloudless.workflow.expressions.feel.values import DECIMAL, Months, duration_of, text_of, whole
from cloudless.workflow.expressions.meter import Meter

# The names in `calendar` depend on the locale.
_DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_MONTHS: Final = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip


def _day(value: date) -> date:
    """Returns the date part of a date or a datetime."""
    return date(value.year, value.month, value.day)


def _clock(value: Any) -> Any:
    """Returns the time of day of a datetime, midnight UTC for a date, or a time unchanged."""
    return value.timetz() if type(value) is datetime else time(tzinfo=UTC) if type(value) is date else value


builtin("date", "from:string")(lambda _, text: iso8601.day(text))
builtin("date", "from:day")(lambda _, value: _day(value))
builtin("date", "year:number, month:number, day:number")(lambda _, *parts: date(*map(whole, parts)))
builtin("time", "from:string")(lambda _, text: iso8601.time_of_day(text))
builtin("time", "from:clock")(lambda _, value: _clock(value))
builtin("time", "from:day")(lambda _, value: _clock(value))
builtin("date and time", "date:day, time:clock")(lambda _, day, clock: datetime.combine(day, _clock(clock)))
builtin("duration", "from:string")(lambda _, text: duration_of(text))
builtin("day of week", "date:day")(lambda _, day: _DAYS[day.weekday()])
builtin("day of year", "date:day")(lambda _, day: Decimal(day.timetuple().tm_yday))
builtin("week of year", "date:day")(lambda _, day: Decimal(day.isocalendar().week))
builtin("month of year", "date:day")(lambda _, day: _MONTHS[day.month - 1])
builtin("last day of month", "date:day")(lambda _, d: date(d.year, d.month, calendar.monthrange(d.year, d.month)[1]))


@builtin("time", "hour:number, minute:number, second:number, offset:offset?")
def _time(_meter: Meter, hour: Decimal, minute: Decimal, second: Decimal, offset: timedelta | None = None) -> time:
    seconds, fraction = divmod(whole(DECIMAL.multiply(second, 10**6)), 10**6)
    return time(whole(hour), whole(minute), seconds, fraction, None if offset is None else timezone(offset))


@builtin("date and time", "from:string")
def _instant(_meter: Meter, text: str) -> datetime | None:
    """Parses an ISO 8601 date and time, or a date as its midnight, and returns None if invalid."""
    day = iso8601.day(text)
    return iso8601.instant(text) if day is None else datetime.combine(day, time())


@builtin("date and time", "date:day, timezone:string")
def _in_zone(_meter: Meter, moment: datetime, name: str) -> datetime:
    """Converts a datetime that has a zone to the named time zone or UTC offset."""
    require(type(moment) is datetime and moment.tzinfo is not None)
    offset = iso8601.time_of_day(f"00:00:00{name}")
    return moment.astimezone(offset.tzinfo if offset is not None and offset.tzinfo else cron.zone_of(name))


@builtin("years and months duration", "from:day, to:day")
def _months_between(_meter: Meter, start: date, end: date) -> Months:
    """Returns the signed number of whole months from the start to the end."""
    months = (end.year - start.year) * 12 + end.month - start.month
    return Months(months - (months > 0 and end.day < start.day) + (months < 0 and end.day > start.day))


builtin("cycle", "interval:duration")(lambda meter, period: f"R/{text_of(period, meter)}")


@builtin("cycle", "repetitions:number, interval:duration")
def _cycle(meter: Meter, count: Decimal, period: object) -> str:
    """Returns an ISO 8601 repeating interval, such as `R3/PT1H`."""
    return f"R{whole(count)}/{text_of(period, meter)}"
